//! Creates and removes secrets and configs, updates their labels, and creates new versions of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::file::{FileId, FileKind, FileReference};
use swarmr_spec::namespace::QuotaResource;
use swarmr_spec::{Digest, SecretId, ServiceId, ServiceSpec, Timestamp};

use super::{Applied, check_version, not_found};
use crate::command::Reply;
use crate::objects::files::{File, FileSpec, Files, payload_digest};
use crate::objects::meta::Meta;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::release_progress::SavedService;
use crate::objects::service::Rollout;
use crate::objects::service::Service;
use crate::store::file_followers::references_file_by_name;
use crate::{Feature, State};

/// How many replaced values a secret remembers.
const REVOKED_MAX: usize = 100;

impl<S: FileSpec> Files<S> {
    pub fn create(&mut self, index: u64, at: Timestamp, id: S::Id, spec: S) -> Applied {
        // If the secret or config exists, this is a retry of a request whose reply was lost.
        if let Some(existing) = self.all.get(&id) {
            return Ok(Reply::Written {
                version: existing.meta.version,
            });
        }
        if self.names.contains_key(spec.name()) {
            return Err(Rejected::NameTaken {
                kind: S::KIND,
                name: spec.name().to_owned(),
            });
        }
        self.put(index, at, id, spec, 1);
        Ok(Reply::Written { version: index })
    }

    fn put(&mut self, index: u64, at: Timestamp, id: S::Id, spec: S, number: u64) {
        self.names.insert(spec.name().into(), id);
        self.bytes += spec.size();
        let file = File {
            id,
            meta: Meta::new(index, at),
            spec,
            number,
            superseded: false,
            revoked: Vec::new(),
        };
        self.all.insert(id, Arc::new(file));
    }

    pub fn update(
        &mut self,
        index: u64,
        at: Timestamp,
        id: S::Id,
        version: u64,
        spec: S,
    ) -> Applied {
        let file = self.known(id, version)?;
        let relabelled = file.spec.relabelled(spec);
        let relabelled = relabelled.ok_or_else(|| immutable_error(file))?;
        if let Some(file) = self.all.get_mut(&id) {
            let file = Arc::make_mut(file);
            self.bytes = self.bytes + relabelled.size() - file.spec.size();
            file.spec = relabelled;
            file.meta.write(index, at);
        }
        Ok(Reply::Written { version: index })
    }

    /// Returns the secret or config `id`. Fails if it does not exist, or if it has changed since
    /// the client read `version`.
    fn known(&self, id: S::Id, version: u64) -> Result<&Arc<File<S>>, Rejected> {
        let file = self.all.get(&id).ok_or_else(|| not_found(S::KIND, &id))?;
        let current = file.meta.version;
        check_version(S::KIND, file.spec.name(), current..=current, version)?;
        Ok(file)
    }

    /// Gives a stack's new secret `NAME.N` the revoked values of its earlier generations.
    pub(super) fn inherit_revoked(&mut self, id: S::Id) {
        let Some((base, _)) = self
            .all
            .get(&id)
            .and_then(|it| it.spec.name().rsplit_once('.'))
        else {
            return;
        };
        let is_generation = |name: &str| {
            name == base
                || name
                    .rsplit_once('.')
                    .is_some_and(|(stem, number)| stem == base && number.parse::<u64>().is_ok())
        };
        let revoked = self
            .names
            .range(Arc::<str>::from(base)..)
            .take_while(|(name, _)| name.starts_with(base))
            .filter(|(name, _)| is_generation(name))
            .filter_map(|(_, id)| self.all.get(id))
            .flat_map(|it| it.revoked.iter().copied())
            .collect();
        self.set_revoked(id, revoked);
    }

    fn set_revoked(&mut self, id: S::Id, mut revoked: Vec<Digest>) {
        let Some(file) = self.all.get_mut(&id).filter(|_| !revoked.is_empty()) else {
            return;
        };
        let mut seen = BTreeSet::from([payload_digest(file.spec.payload())]);
        revoked.retain(|digest| seen.insert(*digest));
        // The first value is the one that a forgotten file is most likely to have.
        if revoked.len() > REVOKED_MAX {
            revoked.drain(1..=revoked.len() - REVOKED_MAX);
        }
        Arc::make_mut(file).revoked = revoked;
    }

    fn supersede(&mut self, id: S::Id) {
        if let Some(file) = self.all.get_mut(&id) {
            Arc::make_mut(file).superseded = true;
        }
        self.superseded.insert(id);
    }

    /// Deletes superseded versions that are not in `used`.
    fn prune_unused(&mut self, used: &BTreeSet<FileId>) {
        let unused: Vec<S::Id> = self
            .superseded
            .iter()
            .filter(|id| !used.contains(&(**id).into()))
            .copied()
            .collect();
        for id in unused {
            self.remove_version(id);
        }
    }

    fn remove_version(&mut self, id: S::Id) {
        self.superseded.remove(&id);
        if let Some(file) = self.all.remove(&id) {
            self.bytes -= file.spec.size();
        }
    }
}

fn immutable_error<S: FileSpec>(file: &File<S>) -> Rejected {
    Rejected::Immutable {
        kind: S::KIND,
        name: file.spec.name().to_owned(),
    }
}

/// Selects the table of secrets or of configs.
pub(super) type FileTable<S> = fn(&mut State) -> &mut Files<S>;

/// A request to replace the secret or config `former` with a new version, which gets the ID `id`.
pub(super) struct Renewal<S: FileSpec> {
    pub(super) former: S::Id,
    pub(super) version: u64,
    pub(super) id: S::Id,
    pub(super) spec: S,
    /// The services that are not updated to the new version, because the caller updates them.
    pub(super) except: BTreeSet<ServiceId>,
    /// Whether the former value is recorded as revoked.
    pub(super) revokes: bool,
}

/// Returns whether any container of `spec` mounts one of these versions.
pub(super) fn mounts_any(spec: &ServiceSpec, versions: &BTreeSet<FileId>) -> bool {
    spec.containers().any(|it| it.spec.refers_to(versions))
}

impl State {
    pub(super) fn create_file<S: FileSpec>(
        &mut self,
        index: u64,
        at: Timestamp,
        table: FileTable<S>,
        id: S::Id,
        spec: S,
    ) -> Applied {
        let name = spec.name().to_owned();
        let files = table(self);
        let is_new = !files.all.contains_key(&id) && !files.names.contains_key(name.as_str());
        let resource = match S::FILE_KIND {
            FileKind::Secret => QuotaResource::Secrets,
            FileKind::Config => QuotaResource::Configs,
        };
        self.check_quota(&name, resource, is_new.into())?;
        let reply = table(self).create(index, at, id, spec)?;
        self.named_file_changed(index, S::FILE_KIND, &name);
        Ok(reply)
    }

    /// Passes the newest version of a secret or config to the tasks that refer to it by name.
    fn named_file_changed(&mut self, index: u64, kind: FileKind, name: &str) {
        if self.is_file_followed(kind, name) {
            self.touched.mark_all_assignments(index);
        }
    }

    /// Creates the next version of a secret or config, and updates the services that use an earlier
    /// version to use the new one.
    pub(super) fn renew_file<S: FileSpec>(
        &mut self,
        index: u64,
        at: Timestamp,
        table: FileTable<S>,
        renewal: Renewal<S>,
    ) -> Applied {
        let files = table(self);
        // If the new version exists, this is a retry of a request whose reply was lost.
        if let Some(existing) = files.all.get(&renewal.id) {
            return Ok(Reply::Written {
                version: existing.meta.version,
            });
        }
        let previous = files.known(renewal.former, renewal.version)?;
        if previous.superseded || previous.spec.name() != renewal.spec.name() {
            return Err(immutable_error(previous));
        }
        let number = previous.number + 1;
        let mut revoked = previous.revoked.clone();
        if renewal.revokes {
            revoked.push(payload_digest(previous.spec.payload()));
        }
        let versions = files.versions(renewal.spec.name());
        let versions: BTreeSet<FileId> = versions.into_iter().map(Into::into).collect();
        if renewal.revokes {
            self.check_no_release_updates(&versions)?;
        }
        let before = self.clone();
        let name = renewal.spec.name().to_owned();
        let files = table(self);
        files.supersede(renewal.former);
        files.put(index, at, renewal.id, renewal.spec, number);
        files.set_revoked(renewal.id, revoked);
        let moved =
            self.redirect_services(index, at, &versions, renewal.id.into(), &renewal.except);
        match moved {
            Ok(_) => self.named_file_changed(index, S::FILE_KIND, &name),
            Err(_) => *self = before,
        }
        self.prune_unused_files(moved)
    }

    /// Fails while a release updates a service that mounts one of `versions`, because the failure of that
    /// update would bring the revoked value back.
    fn check_no_release_updates(&self, versions: &BTreeSet<FileId>) -> Result<(), Rejected> {
        let may_restore = |service: &Service, saved: Option<&Option<SavedService>>| {
            if mounts_any(&service.spec, versions) {
                service.rollout.as_ref().is_some_and(Rollout::is_update)
            } else {
                // The release has moved the service to another secret, so the rotation would not reach it.
                matches!(saved, Some(Some(saved)) if mounts_any(&saved.target.spec, versions))
            }
        };
        for service in self.services.values() {
            if let Some(active) = service.spec.stack().and_then(|it| self.active_release(it))
                && active.progress.changed.contains(&service.id)
                && may_restore(service, active.progress.undo.services.get(service.name()))
            {
                let problem = format!(
                    "release {} is updating service {}, and its rollback would restore the old value: try again after it, or end it with \"swarmr stack rollback {}\"",
                    active.release.number,
                    service.name(),
                    active.stack
                );
                return Err(Rejected::Conflict { problem });
            }
        }
        Ok(())
    }

    /// Makes `saved` the newest version again, unless `current` has been replaced or removed since.
    pub(super) fn reinstate_file<S: FileSpec>(
        &mut self,
        index: u64,
        table: FileTable<S>,
        current: S::Id,
        saved: &Arc<File<S>>,
    ) {
        let name = saved.spec.name();
        let files = table(self);
        if files.names.get(name) != Some(&current) {
            return;
        }
        files.supersede(current);
        files.remove_version(saved.id);
        files.names.insert(name.into(), saved.id);
        files.bytes += saved.spec.size();
        files.all.insert(saved.id, saved.clone());
        self.named_file_changed(index, S::FILE_KIND, name);
    }

    fn redirect_services(
        &mut self,
        index: u64,
        at: Timestamp,
        from: &BTreeSet<FileId>,
        to: FileId,
        except: &BTreeSet<ServiceId>,
    ) -> Applied {
        // Skip jobs without a schedule, because the update would run them again.
        let moves = |service: &&Arc<Service>| {
            (service.job.is_none() || service.spec.schedule().is_some())
                && mounts_any(&service.spec, from)
                && !except.contains(&service.id)
        };
        let moving: Vec<(ServiceId, u64, ServiceSpec)> = self
            .services
            .values()
            .filter(moves)
            .map(|service| (service.id, service.meta.version, (*service.spec).clone()))
            .collect();
        for (id, version, mut spec) in moving {
            for container in spec.container_specs_mut() {
                container.redirect_files(from, to);
            }
            let service = self.require_service(id)?;
            let stays_finished = service.is_skipped()
                || (self.supports(Feature::ServiceKinds) && self.is_done(service));
            self.update_service(index, at, id, version, spec)?;
            if stays_finished {
                self.skip_migration(index, at, id);
            }
        }
        Ok(Reply::Written { version: index })
    }

    /// Passes a new secret, or a new version of one, to the routes and nodes that use its name.
    pub(super) fn secret_written(&mut self, index: u64, id: SecretId) {
        let name = self.secret(id).map(|secret| secret.spec.name.clone());
        let is_assigned = name.is_some_and(|name| {
            self.index_route_secret(&name)
                || self.is_interim_certificate(&name)
                || self.floating_ip_secret() == Some(&name)
        });
        if is_assigned {
            self.touched.mark_all_assignments(index);
        }
    }

    /// Like [`Self::remove_file`], but also fails if a route, a webhook or a cluster setting uses the secret.
    pub(super) fn remove_secret(&mut self, id: SecretId) -> Applied {
        let kind = Kind::Secret;
        let secret = self.secret(id).ok_or_else(|| not_found(kind, &id))?;
        let name = secret.spec.name.clone();
        let users = self.route_index.secret_users(&name);
        let services: Vec<String> = users
            .filter_map(|id| Some(self.route_owner(id)?.name.to_owned()))
            .collect();
        if !services.is_empty() {
            return Err(Rejected::FileInUse {
                kind,
                name,
                services,
            });
        }
        if let Some(webhook) = self.webhooks_using(&name).first() {
            let by = format!("webhook {}", webhook.name);
            return Err(Rejected::InUse { kind, name, by });
        }
        if self.cluster().and_then(|it| it.spec.routing().dns_secret()) == Some(name.as_str()) {
            let by = "the cluster's --acme-dns-secret".to_owned();
            return Err(Rejected::InUse { kind, name, by });
        }
        if self.floating_ip_secret() == Some(&name) {
            let by = "the cluster's --floating-ip-secret".to_owned();
            return Err(Rejected::InUse { kind, name, by });
        }
        self.remove_file(|state| &mut state.secrets, id)
    }

    /// Removes all versions of a secret or config. Fails if a service uses any of them, or would after the
    /// failure of its current update.
    pub fn remove_file<S: FileSpec>(&mut self, table: FileTable<S>, id: S::Id) -> Applied {
        let files = table(self);
        let file = files.all.get(&id).ok_or_else(|| not_found(S::KIND, &id))?;
        let name = file.spec.name().to_owned();
        let versions = files.versions(&name);
        let ids: BTreeSet<FileId> = versions.iter().map(|id| (*id).into()).collect();
        let is_used = |spec: &ServiceSpec| {
            mounts_any(spec, &ids) || references_file_by_name(spec, S::FILE_KIND, &name)
        };
        let keeps_rollback_targets = self.supports(Feature::RollbackTargetFiles);
        let services: Vec<String> = self
            .services
            .values()
            .filter(|service| {
                // An update that may still fail needs its way back.
                let may_roll_back = keeps_rollback_targets
                    && service.rollout.as_ref().is_some_and(Rollout::is_update);
                is_used(&service.spec)
                    || (may_roll_back
                        && service
                            .rollback_target()
                            .is_some_and(|it| is_used(&it.spec)))
            })
            .map(|service| service.name().to_owned())
            .collect();
        if !services.is_empty() {
            let kind = S::KIND;
            return Err(Rejected::FileInUse {
                kind,
                name,
                services,
            });
        }
        let files = table(self);
        files.names.remove(name.as_str());
        for id in versions {
            files.remove_version(id);
        }
        // Tasks of older specs may still have it in their assignments.
        if !self.file_followers.is_empty() || self.is_interim_certificate(&name) {
            self.touched.mark_all_assignments(self.index);
        }
        Ok(Reply::Done)
    }

    /// Checks that every secret and config that a spec refers to exists under the referenced name.
    pub(super) fn check_files(&self, spec: &ServiceSpec) -> Result<(), Rejected> {
        spec.files().try_for_each(|file| self.check_file(file))
    }

    /// Returns why a service cannot return to its previous spec, if a secret or config of that is gone.
    pub fn missing_rollback_file(&self, service: &Service) -> Option<Rejected> {
        self.check_files(&service.previous.as_ref()?.spec).err()
    }

    fn check_file(&self, file: FileReference) -> Result<(), Rejected> {
        let (kind, name) = match file.id {
            FileId::Secret(id) => (
                Kind::Secret,
                self.secrets.all.get(&id).map(|it| &it.spec.name),
            ),
            FileId::Config(id) => (
                Kind::Config,
                self.configs.all.get(&id).map(|it| &it.spec.name),
            ),
        };
        match name {
            Some(name) if *name == file.name => Ok(()),
            Some(name) => Err(Rejected::Invalid {
                field: format!("{kind} reference"),
                problem: format!("{} is {kind} {name}, not {}", file.id, file.name),
            }),
            None => Err(Rejected::NotFound {
                kind,
                name: file.name,
            }),
        }
    }

    /// Deletes superseded versions of secrets and configs that no service uses or can roll back to.
    /// Called with the result of each command that may have dropped the last reference to one, and
    /// returns that result unchanged.
    pub(super) fn prune_unused_files(&mut self, applied: Applied) -> Applied {
        let none = self.secrets.superseded.is_empty() && self.configs.superseded.is_empty();
        if none || applied.is_err() {
            return applied;
        }
        let secrets = self.secrets.superseded.iter().map(|id| FileId::Secret(*id));
        let configs = self.configs.superseded.iter().map(|id| FileId::Config(*id));
        let mut missing: BTreeSet<FileId> = secrets.chain(configs).collect();
        // The known users usually still refer to their files, and the search ends with them.
        let known: BTreeSet<ServiceId> = self.file_users.values().copied().collect();
        let known = known.iter().filter_map(|id| self.services.get(id));
        let mut users = Vec::new();
        for service in known.chain(self.services.values()) {
            let specs = service.all_specs();
            let files = specs.flat_map(|spec| spec.files());
            let found = files.filter(|file| missing.remove(&file.id));
            users.extend(found.map(|file| (file.id, service.id)));
            if missing.is_empty() {
                break;
            }
        }
        let used: BTreeSet<FileId> = users.iter().map(|(file, _)| *file).collect();
        self.file_users = users.into_iter().collect();
        self.secrets.prune_unused(&used);
        self.configs.prune_unused(&used);
        applied
    }
}
