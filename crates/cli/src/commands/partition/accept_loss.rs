//! `drave partition accept-loss`

use crate::operations::replicas::present_replicas;
use crate::operations::target::SILENT_TIME;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use client::{ClusterClient, NamedPartition};
use common::problems::coordinator_loss;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transport::wire::integrity::{
    CheckState, IntegrityRequest, LossConsent, UnrepairedDamage, ranges_overlap,
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The leader rewrites whole segments.
const TIMEOUT: Duration = Duration::from_secs(600);
const SIDE_EFFECTS: &str = "a lost tombstone revives a deleted key or a cancelled scheduled record";
const UNFINISHED: &str =
    "the leader may still skip the offsets: see drave status, and rerun the command if needed";

pub async fn accept_loss(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    place: NamedPartition,
    force: bool,
    yes: bool,
) -> Result<(), CommandError> {
    // The console runs a command again after the confirmation, and could then accept other offsets than it showed.
    screen.need_terminal()?;
    screen.on_interrupt("nothing was changed");
    present_replicas(cluster, &place).await?;
    let topics = cluster.topics(std::slice::from_ref(&place.0)).await?;
    let topic = topics.first().map(|topic| topic.id).unwrap_or_default();
    let leader = cluster.leader(&place).await?;
    let request = |accept| IntegrityRequest::Loss { topic, partition: place.1, accept };
    let name = format!("partition {}-{}", place.0, place.1);
    let refused = |why: &str| CommandError::Refused(format!("nothing was changed in {name}: {why}"));

    let damage =
        wait_while(cluster, leader, &request(None), &|damage| damage.state == CheckState::Repairing).await?;
    let damage = damage.ok_or_else(|| refused("its leader knows of no lost records; see drave check"))?;
    screen.show(table(&place, &damage))?;
    let consent = LossConsent { ranges: damage.ranges.clone(), force };
    if let Some(why) = damage.objection(&consent) {
        return Err(refused(&why));
    }
    screen.tell(damage.detail)?;
    screen.warn(coordinator_loss(&place.0).unwrap_or(SIDE_EFFECTS).to_owned())?;
    screen.confirm("Skip these offsets permanently?", yes)?;

    screen.on_interrupt(UNFINISHED);
    let accept = request(Some(consent));
    if cluster.retry(async |client| client.leader_damage(leader, &accept).await).await?.is_some() {
        let is_left = |now: &UnrepairedDamage| {
            now.ranges.iter().any(|range| damage.ranges.iter().any(|shown| ranges_overlap(range, shown)))
        };
        let rest = wait_while(cluster, leader, &request(None), &is_left).await;
        if rest
            .map_err(|error| error.with_advice(UNFINISHED.into()))?
            .is_some_and(|rest| !rest.ranges.is_empty())
        {
            screen.warn(format!("{name} has more damage, which was not accepted: see drave status"))?;
        }
    }
    Ok(screen.tell(format!("consumers of {name} can read past these offsets now"))?)
}

/// Polls the leader while it has damage that `is_pending`. Fails if it loses the leadership: its successor may not have
/// found its own damage yet.
async fn wait_while(
    cluster: &mut ClusterClient,
    leader: i32,
    request: &IntegrityRequest,
    is_pending: &dyn Fn(&UnrepairedDamage) -> bool,
) -> Result<Option<UnrepairedDamage>, CommandError> {
    let (mut progress, begun) = (Progress::without_hint(), Instant::now());
    let outcome = loop {
        let damage = match cluster.retry(async |client| client.leader_damage(leader, request).await).await {
            Ok(Some(damage)) if is_pending(&damage) => damage,
            other => break other.map_err(CommandError::from),
        };
        if damage.state == CheckState::Damaged || begun.elapsed() > TIMEOUT {
            break Err(CommandError::Refused(format!("node {leader} has not finished: {}", damage.detail)));
        }
        if begun.elapsed() > SILENT_TIME {
            progress.show_line(&format!("waiting for the repair on node {leader}"))?;
        }
        sleep(POLL_INTERVAL).await;
    };
    progress.end()?;
    outcome
}

fn table((topic, partition): &NamedPartition, damage: &UnrepairedDamage) -> Table {
    let mut table = Table::new(&["topic", "partition", "first_offset", "last_offset"]);
    for range in &damage.ranges {
        table.push([
            topic.as_str().into(),
            (*partition).into(),
            range.start.into(),
            range.end.saturating_sub(1).into(),
        ]);
    }
    table
}
