//! Drave's commands beside the tools that they replace, against the same broker.

mod distant;
mod names;
mod records;
mod schemas;

use super::{Bed, Run, Scale, Work, absolute};
use crate::load::shell::{LineCost, Shell};
use crate::record::Found;
use crate::system::{Kind, Programs, System, Zones, on_path};
use anyhow::{Result, bail};
use std::process::Command;

pub const ROW: u8 = 31;
pub const BED: Bed = Bed { kafka: false, ..Bed::alone("Commands", WORKS) };

/// Idempotent, and with the partitioner of the Java client, as `drave produce` is.
const KCAT_PRODUCE: &str = "kcat -P -b $DRAVE_BOOTSTRAP -X enable.idempotence=true -X partitioner=murmur2_random \
    -X socket.nagle.disable=true";
/// kcat would otherwise wait 500 ms to learn of the end of a partition.
const KCAT_CONSUME: &str = "kcat -C -b $DRAVE_BOOTSTRAP -q -e -o beginning -X fetch.wait.max.ms=1";

/// A work whose columns are the figures of its goals.
macro_rules! work {
    ($id:literal, $title:literal, $run:path, $($figure:literal <= $bound:literal),+) => {
        Work {
            id: $id,
            row: ROW,
            title: $title,
            columns: &[$($figure),+],
            goals: &[$(absolute($figure, $bound)),+],
            run: Run::Alone($run),
        }
    };
}

const WORKS: &[Work] = &[
    work!(
        "commands-far-produce",
        "`produce`, 10,000 lines at 20 ms: elapsed time ÷ kcat",
        distant::produce,
        "1 partition" <= 1.2,
        "12 partitions" <= 1.2,
        "100 partitions" <= 1.2
    ),
    work!(
        "commands-far-copy",
        "`topic copy`, the same records: elapsed time ÷ two kcats in a pipe",
        distant::copy,
        "1 partition" <= 1.2,
        "12 partitions" <= 1.2,
        "100 partitions" <= 1.2
    ),
    work!(
        "commands-far-import",
        "`import`, the same records: elapsed time ÷ kcat",
        distant::import,
        "1 partition" <= 1.2,
        "12 partitions" <= 1.2,
        "100 partitions" <= 1.2
    ),
    work!(
        "commands-produce",
        "`produce`, a million records: CPU time ÷ kcat",
        records::produce,
        "plain" <= 0.5,
        "piped into 100 partitions" <= 0.5,
        "JSON, against jq and kcat" <= 0.5,
        "JSON, against plain lines" <= 0.5,
        "zstd" <= 0.8,
        "lz4" <= 0.8,
        "gzip" <= 0.8
    ),
    work!(
        "commands-consume",
        "`consume`, a million records: CPU time ÷ kcat, with grep or jq",
        records::consume,
        "plain" <= 0.5,
        "JSON" <= 0.5,
        "`--grep`" <= 0.5,
        "`--key`" <= 0.5,
        "`--field`" <= 0.5
    ),
    work!(
        "commands-idle-leaders",
        "`consume`, 24 MB beside two idle leaders",
        records::beside_idle_leaders,
        "elapsed time ÷ kcat" <= 1.0
    ),
    work!("commands-memory", "`consume`, 200 zstd partitions", records::memory, "MiB" <= 100.0),
    work!(
        "commands-names",
        "requests for 1,000 names ÷ those for ten",
        names::requests,
        "`topic delete`" <= 1.5,
        "`group list --lag`" <= 1.5,
        "`group delete`" <= 1.5,
        "`schema export`" <= 1.5
    ),
    work!(
        "commands-protobuf",
        "Protobuf, 100,000 records: CPU time ÷ Python with upb",
        schemas::protobuf,
        "`--encode`" <= 0.4,
        "`--decode`" <= 0.4
    ),
    work!(
        "commands-nested",
        "`--encode`: CPU time for 40 levels ÷ that for 20",
        schemas::nested,
        "Avro" <= 2.2,
        "JSON Schema" <= 2.2
    ),
    work!(
        "commands-versions",
        "registering a schema of 101 fields: mean CPU time",
        schemas::versions,
        "150 versions ÷ 15" <= 1.5
    ),
];

/// Reason why a work of this module cannot run on this machine.
pub fn lacks(id: &str) -> Option<&'static str> {
    let has_clients = || {
        let import = Command::new("python3").args(["-c", "import confluent_kafka, google.protobuf"]).output();
        import.is_ok_and(|output| output.status.success())
    };
    if ["bash", "kcat", "jq"].into_iter().any(|program| on_path(program).is_none()) {
        Some("it takes bash, kcat and jq")
    } else if id.starts_with("commands-far") {
        Zones::lacks()
    } else if id == "commands-protobuf" && !has_clients() {
        Some("it takes a python3 with confluent-kafka and protobuf")
    } else {
        None
    }
}

fn shell(programs: &Programs, system: &System) -> Result<Shell> {
    let Kind::Drave(build) = &system.kind else { bail!("only Drave has these commands") };
    let shell = Shell::new(&programs.scratch, &build.program, system.address())?;
    shell.run(&format!("$DRAVE ready --nodes {} --wait 60s", system.nodes()))?;
    Ok(shell)
}

fn turns(scale: &Scale) -> usize {
    if scale.is_quick { 1 } else { 3 }
}

/// Runs the two sides in turn, and divides the lowest cost of the first by that of the second.
fn ratio(
    scale: &Scale,
    cost: fn(&LineCost) -> f64,
    mut run: impl FnMut(usize) -> Result<LineCost>,
) -> Result<f64> {
    let mut lowest = [f64::MAX; 2];
    for turn in 0..turns(scale) {
        for side in [turn % 2, 1 - turn % 2] {
            lowest[side] = lowest[side].min(cost(&run(side)?));
        }
    }
    eprintln!("      {:.3} s and {:.3} s", lowest[0], lowest[1]);
    Ok(lowest[0] / lowest[1])
}

fn elapsed(cost: &LineCost) -> f64 {
    cost.elapsed.as_secs_f64()
}

fn cpu(cost: &LineCost) -> f64 {
    cost.cpu.as_secs_f64()
}

/// Lines of a key, a tab and a JSON event, 180 bytes on average.
fn events(count: usize) -> String {
    let line = |nth: usize| {
        let random = (nth as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 16;
        let (customer, item, status) = (random % 100_000, random % 977, ["new", "paid", "sent"][nth % 3]);
        format!(
            "customer-{customer}\t{{\"id\":{nth},\"item\":\"item-{item}\",\"status\":\"{status}\",\"trace\":\"{random:x}\",\
             \"browser\":\"Mozilla/5.0 (X11; Linux x86_64) Firefox/140.0\",\"tags\":[\"web\",\"eu-{}\"],\"total\":{}.5}}\n",
            random % 7,
            random % 500,
        )
    };
    (0..count).map(line).collect()
}

/// Fails unless the topic has this many records.
fn check_count(shell: &Shell, topic: &str, records: usize) -> Result<()> {
    let line = format!("test $($DRAVE consume {topic} --from start --exit -f '%o\\n' | wc -l) = {records}");
    shell.run(&line).map(drop)
}

fn with_each<T>(cases: &[(&str, T)], mut measure: impl FnMut(&T) -> Result<f64>) -> Result<Found> {
    cases.iter().try_fold(Found::default(), |found, (column, case)| Ok(found.with(column, measure(case)?)))
}
