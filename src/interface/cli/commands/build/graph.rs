//! The builds of a stack, and the images that they take from each other.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::build::BuiltImage;
use swarmr_api_types::build::dockerfile::context_name;
use swarmr_compose::{AdditionalContext, PinnedImage, StackBuild};

use super::{BuildJob, order};
use crate::connect::context::Context;
use crate::output::failure::Failure;

/// A job, and the services that get its image.
pub(crate) struct SharedBuild<'a> {
    pub(crate) job: BuildJob,
    /// The service after which the image is named.
    pub(crate) owner: &'a StackBuild,
    /// With the owner.
    pub(crate) services: Vec<&'a StackBuild>,
}

impl SharedBuild<'_> {
    /// Returns whether it takes the image of `other`, as a base or as an additional context.
    pub(crate) fn needs(&self, other: &StackBuild) -> bool {
        let is_other = |image: &str| context_name(image) == context_name(&other.image);
        let mut contexts = self.owner.options.additional_contexts.values();
        self.job.base_names().iter().any(|name| is_other(name))
            || contexts.any(|source| match source {
                AdditionalContext::Service(service) => *service == other.service,
                AdditionalContext::Image(image) => is_other(image),
                AdditionalContext::Directory(_) | AdditionalContext::Url(_) => false,
            })
    }
}

/// Builds in the order in which they run.
pub(crate) struct BuildGraph<'a>(Vec<Step<'a>>);

struct Step<'a> {
    build: SharedBuild<'a>,
    /// The build's position in the file.
    position: usize,
    inputs: Vec<Input>,
    /// The builds of a group run on one node, so that each finds all its bases there.
    group: usize,
}

/// An image that a build takes from another.
struct Input {
    /// Its name in the Dockerfile.
    name: String,
    /// The position of the other build.
    source: usize,
    is_additional_context: bool,
}

impl<'a> BuildGraph<'a> {
    pub(crate) fn new(builds: Vec<SharedBuild<'a>>) -> Result<Self, Failure> {
        let inputs = (0..builds.len()).map(|position| inputs_of(&builds, position));
        let inputs: Vec<Vec<Input>> = inputs.collect::<Result<_, _>>()?;
        let sources = |inputs: &Vec<Input>| inputs.iter().map(|it| it.source).collect();
        let needs: Vec<BTreeSet<usize>> = inputs.iter().map(sources).collect();
        let order = order::sorted(&needs).map_err(|cycle| {
            let services = cycle.iter().map(|it| builds[*it].owner.service.as_str());
            Failure::usage(format!(
                "{}: these builds need each other's images, in a cycle: {}",
                builds[cycle[0]].owner.place,
                services.collect::<Vec<_>>().join(" -> ")
            ))
            .next("Change a FROM, a COPY --from or an entry of additional_contexts.")
        })?;
        let groups = order::groups(&needs);
        let mut steps = Vec::new();
        for (position, (build, inputs)) in builds.into_iter().zip(inputs).enumerate() {
            steps.push(Step {
                build,
                position,
                inputs,
                group: groups[position],
            });
        }
        steps.sort_by_cached_key(|step| order.iter().position(|it| *it == step.position));
        Ok(Self(steps))
    }

    /// Runs the builds, and returns the image of each service.
    pub(crate) async fn run(
        self,
        context: &Context,
        is_quiet: bool,
    ) -> Result<BTreeMap<String, PinnedImage>, Failure> {
        let mut built: BTreeMap<usize, BuiltImage> = BTreeMap::new();
        let mut node_of_group: BTreeMap<usize, String> = BTreeMap::new();
        let mut images = BTreeMap::new();
        for step in self.0 {
            let SharedBuild {
                mut job,
                owner,
                services,
            } = step.build;
            for input in step.inputs {
                let base = &built[&input.source];
                if input.is_additional_context {
                    job.add_built_context(input.name, base);
                } else {
                    job.add_base(input.name, base);
                }
            }
            let node_id = node_of_group.entry(step.group).or_default();
            job.set_node(node_id);
            let image = job.run(context, is_quiet).await;
            let image = image.map_err(|failure| about(failure, owner))?;
            node_id.clone_from(&image.node_id);
            for build in services {
                images.insert(build.service.clone(), super::pinned(&image));
            }
            built.insert(step.position, image);
        }
        Ok(images)
    }
}

pub(crate) fn about(failure: Failure, build: &StackBuild) -> Failure {
    failure.about(&format!("cannot build service {}", build.service))
}

fn inputs_of(builds: &[SharedBuild<'_>], position: usize) -> Result<Vec<Input>, Failure> {
    let SharedBuild { job, owner, .. } = &builds[position];
    let find = |is_wanted: &dyn Fn(&StackBuild) -> bool| {
        builds
            .iter()
            .position(|build| build.services.iter().any(|it| is_wanted(it)))
    };
    // A build that starts from its own name means the image that has the name so far.
    let maker_of = |image: &str| {
        find(&|it| context_name(&it.image) == context_name(image)).filter(|it| *it != position)
    };
    let mut inputs = Vec::new();
    for (name, source) in &owner.options.additional_contexts {
        let source = match source {
            AdditionalContext::Service(service) => {
                let missing = || {
                    Failure::usage(format!(
                        "{}: service {} has the additional context service:{service}, which the stack does not build",
                        owner.place, owner.service
                    ))
                    .next("Name a service that has \"build\", and enable its profile if it has one.")
                };
                Some(find(&|it| it.service == *service).ok_or_else(missing)?)
            }
            AdditionalContext::Image(image) => maker_of(image),
            AdditionalContext::Directory(_) | AdditionalContext::Url(_) => None,
        };
        inputs.extend(source.map(|source| Input {
            name: context_name(name),
            source,
            is_additional_context: true,
        }));
    }
    for name in job.base_names() {
        inputs.extend(maker_of(&name).map(|source| Input {
            name,
            source,
            is_additional_context: false,
        }));
    }
    Ok(inputs)
}
