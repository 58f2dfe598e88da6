//! `drave group prune`

use crate::terminal::duration::duration_text;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::{ClusterClient, ItemOutcomes};
use common::types::counted;
use std::time::Duration;

const GROUPS_PER_REQUEST: usize = 100;

/// The coordinator checks each group again as it deletes it, because the prompt can stay open for long.
pub(super) async fn prune(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    prefix: &str,
    unused_for: Duration,
    yes: bool,
) -> Result<(), CommandError> {
    screen.need_terminal()?;
    let mut groups = cluster.retry(async |client| client.abandoned_groups().await).await?;
    groups.retain(|it| it.group.starts_with(prefix));
    let recent = groups.extract_if(.., |it| it.unused_for < unused_for).count();
    let long_standing = groups.extract_if(.., |it| it.is_long_standing && prefix.is_empty()).count();
    let mut table = Table::new(&["group", "unused_for", "offsets"]);
    for it in &groups {
        let time = duration_text(it.unused_for.as_millis() as u64);
        table.push([it.group.as_str().into(), time.into(), it.offsets.into()]);
    }
    screen.show(table)?;
    if recent > 0 {
        screen.tell(format!("keeping {} with more recent use", counted(recent, "empty group")))?;
    }
    if long_standing > 0 {
        let groups = counted(long_standing, "long-standing group");
        screen
            .tell(format!("keeping {groups}: select such groups with --prefix, or use drave group delete"))?;
    }
    if groups.is_empty() {
        return Ok(screen.tell("there are no groups to delete".into())?);
    }
    screen.tell("a consumer that returns to a deleted group starts at its auto.offset.reset".into())?;
    screen.confirm(&format!("Delete the offsets of {}?", counted(groups.len(), "group")), yes)?;
    let (mut outcomes, mut spared) = (ItemOutcomes::default(), 0);
    for own in groups.chunk_by(|a, b| a.coordinator == b.coordinator) {
        for some in own.chunks(GROUPS_PER_REQUEST) {
            spared += cluster.prune_groups(some, unused_for, &mut outcomes).await?;
        }
    }
    if spared > 0 {
        screen.tell(format!("kept {} that came into use meanwhile", counted(spared, "group")))?;
    }
    let deleted = outcomes.finish("deleted")?;
    Ok(screen.tell(format!("deleted {}", counted(deleted, "group")))?)
}
