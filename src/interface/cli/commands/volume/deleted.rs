//! `swarmr volume ls --deleted` and `swarmr volume undelete`.

use clap::Args;
use swarmr_api_types::format::{age, word};
use swarmr_api_types::operation::OperationCreate;
use swarmr_api_types::volume::DeletedVolume;
use swarmr_client::api;

use super::post;
use crate::commands::operation;
use crate::commands::volume_names::VolumeNames;
use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};
use crate::output::size_or_unknown;
use crate::progress::WaitFlags;

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Name}}\t{{.Node}}\t{{.Reason}}\t{{.Size}}\t{{.Deleted}}\t{{.KeptFor}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Node", "NODE"),
        ("Reason", "REASON"),
        ("Size", "SIZE"),
        ("Deleted", "DELETED"),
        ("KeptFor", "KEPT FOR"),
    ],
};

#[derive(Debug, Args)]
#[command(after_help = "The volume comes back on the node that had it, and is bound to that node.")]
pub(crate) struct UndeleteArgs {
    /// Volume name
    pub(super) volume: String,
    /// The ID from "swarmr volume ls --deleted" [default: the latest deletion of this name]
    #[arg(long)]
    id: Option<String>,
    /// Replace a volume that has this name now; its data is kept too
    #[arg(short, long)]
    force: bool,
}

pub(super) async fn list(
    context: &Context,
    args: &ListArgs,
    names: &VolumeNames<'_>,
) -> Result<(), Failure> {
    let mut volumes = context.call(api::volumes::list_deleted()).await?;
    volumes.retain(|it| names.is_selected(&it.name));
    context
        .scope
        .retain_and_shorten(&mut volumes, |it| &mut it.name);
    let now = context.now();
    let row = |volume: DeletedVolume| {
        format::row([
            ("ID", volume.id.into()),
            ("Name", volume.name.into()),
            ("Node", volume.node.into()),
            ("Reason", word(&volume.reason).into()),
            ("Size", size_or_unknown(volume.size).into()),
            ("Deleted", age::ago(volume.deleted_at, now).into()),
            ("KeptFor", age::in_words(volume.expires_at - now).into()),
        ])
    };
    let rows: Vec<Data> = volumes.into_iter().map(row).collect();
    context.print(&format::list(COLUMNS, &rows, args.list_options())?)
}

pub(super) async fn undelete(context: &Context, args: &UndeleteArgs) -> Result<(), Failure> {
    if context.client.has_operations().await? {
        let create = OperationCreate::Undelete {
            volume: args.volume.clone(),
            id: args.id.clone(),
            force: args.force,
        };
        let begun = operation::begin(context, &create).await?;
        operation::follow(context, begun.id, &WaitFlags::new(true, true, None)).await?;
    } else {
        let mut query = vec![("force", if args.force { "1" } else { "0" })];
        query.extend(args.id.as_deref().map(|id| ("id", id)));
        post(context, &args.volume, "undelete", &query).await?;
    }
    context.print(&format!("{}\n", args.volume))
}
