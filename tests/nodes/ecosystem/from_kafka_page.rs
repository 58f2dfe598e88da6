//! Runs the samples of docs/migrate/from-kafka.md against Apache Kafka.

use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::kafka::LocalKafka;
use crate::support::process::poll;
use crate::support::sample::Sample;

const PAGE: &str = include_str!("../../../docs/migrate/from-kafka.md");
const QUESTION: &str = "[y/N] ";

/// The output of a sample at a terminal, with the page's name for the cluster.
fn shown(user: &User, sample: &Sample, kafka: &LocalKafka) -> String {
    let line = sample.command.replace("kafka1:9092", &kafka.address());
    let mut terminal = user.terminal(&line.replace("/var/lib/kafka/data", kafka.data().to_str().unwrap()));
    let asks = sample.output.contains(QUESTION);
    if asks {
        terminal.await_text(QUESTION);
    }
    let shown = terminal.finish(if asks { "y\n" } else { "" }).out;
    shown.replace(&format!("{} (from DRAVE_BOOTSTRAP)", user.address), "localhost:9092")
}

/// Repeats a command that changes nothing until the mirror has caught up.
fn await_shown(user: &User, sample: &Sample, kafka: &LocalKafka) {
    let found = poll(|| Some(shown(user, sample, kafka)).filter(|text| sample.is_shown(text)));
    sample.check(&found.unwrap_or_else(|| shown(user, sample, kafka)));
}

#[test]
#[ignore = "slow, needs Kafka broker"]
fn the_samples_of_the_migration_guide_show_their_output() {
    let [check, create, verify, promote, status, import] = &Sample::all(PAGE)[..] else {
        panic!("the page has other samples")
    };
    let mut kafka = LocalKafka::start_with(&[("offsets.topic.num.partitions", "2")]);
    let (target, importer) = (Broker::start(&[]), Broker::start(&[]));
    let (old, new) = (User::of(&kafka.address()), User::of(&target.address()));
    old.drave("topic create orders --partitions 2").ok();
    shell(&old, "for partition in 0 1; do seq 600 | drave produce orders --partition $partition; done");
    old.drave("consume orders --group readers --from start --exit").ok();

    check.check(&shown(&new, check, &kafka));
    create.check(&shown(&new, create, &kafka));
    await_shown(&new, verify, &kafka);
    promote.check(&shown(&new, promote, &kafka));
    shell(&old, "echo late | drave produce orders");
    await_shown(&new, status, &kafka);
    new.drave("mirror delete move").ok();

    kafka.stop();
    import.check(&shown(&User::of(&importer.address()), import, &kafka));
}
