//! `drave group list`

use crate::operations::groups::positions::{end_offsets, positions};
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::{ClusterClient, CoordinatedGroup};
use common::types::counted;
use std::time::Duration;

const COLUMNS: &[&str] = &["group", "state", "coordinator", "protocol", "members", "lag"];
/// For the groups and again for the end offsets, unless the user has asked for the lag.
const PATIENCE: Duration = Duration::from_secs(3);

pub async fn list(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    wants_lag: bool,
) -> Result<(), CommandError> {
    let groups = cluster.groups().await?;
    let cells = |it: &CoordinatedGroup| {
        [it.group.clone().into(), it.state.clone().into(), it.coordinator.into(), it.protocol.clone().into()]
    };
    if wants_lag || screen.prints_tables() {
        let patience = if wants_lag { Duration::MAX } else { PATIENCE };
        let (positions, is_complete) = positions(&cluster.optional(), &groups, patience).await;
        let ends = end_offsets(&mut cluster.optional(), positions.values(), patience).await;
        let mut table = Table::new(COLUMNS);
        for group in &groups {
            let position = positions.get(&*group.group);
            let figures =
                [position.map(|it| it.members).into(), position.and_then(|it| it.lag(&ends)).into()];
            table.push(cells(group).into_iter().chain(figures));
        }
        screen.show(table)?;
        if !is_complete {
            let skipped = counted(groups.len() - positions.len(), "group was|groups were");
            screen.warn(format!("warning: {skipped} not measured in time; to wait for all, add --lag"))?;
        }
    } else {
        let mut table = Table::new(&COLUMNS[..4]);
        groups.iter().for_each(|group| table.push(cells(group)));
        screen.show(table)?;
    }
    // The topic may not exist yet, and listing groups needs no permission for it.
    let offsets_topic =
        cluster.optional().topics(&["__consumer_offsets".to_owned()]).await.unwrap_or_default();
    match offsets_topic.iter().find_map(|topic| topic.leaders().err()) {
        Some(error) => screen.incomplete(format!("groups may be missing: {error}; see drave status")),
        None => Ok(()),
    }
}
