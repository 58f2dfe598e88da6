//! The cost of `produce` and `consume` for each record.

use super::{KCAT_CONSUME, KCAT_PRODUCE, check_count, cpu, elapsed, events, ratio, shell, with_each};
use crate::load::shell::{LineCost, Shell};
use crate::load::topics;
use crate::record::Found;
use crate::system::{Kind, Programs, System};
use crate::work::{Scale, repair, with_topic};
use anyhow::{Result, ensure};

const PARTITIONS: i32 = 12;
const DRAVE_PRODUCE: &str = "$DRAVE produce target";
const DRAVE_CONSUME: &str = "$DRAVE consume events --from start --exit";

fn count(scale: &Scale) -> usize {
    if scale.is_quick { 20_000 } else { 1_000_000 }
}

/// One node, whose topic `events` has the lines of the file `events`.
fn start(
    programs: &Programs,
    kind: &Kind,
    scale: &Scale,
    partitions: i32,
    codec: &str,
) -> Result<(System, Shell)> {
    let system = repair::start(programs, kind, 1, &[])?;
    let shell = shell(programs, &system)?;
    shell.write("events", &events(count(scale)))?;
    system.create("events", partitions, &[])?;
    shell.run(&format!("{KCAT_PRODUCE} -t events -K $'\\t' -z {codec} < events"))?;
    Ok((system, shell))
}

pub fn produce(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let (system, shell) = start(programs, kind, scale, PARTITIONS, "none")?;
    shell.run(&format!("{DRAVE_CONSUME} --output json > export"))?;
    let kcat = format!("{KCAT_PRODUCE} -t target -K $'\\t'");
    let lines = |codec| {
        [format!("{DRAVE_PRODUCE} -s $'\\t' -z {codec} < events"), format!("{kcat} -z {codec} < events")]
    };
    let piped = [format!("cat events | {DRAVE_PRODUCE} -s $'\\t'"), format!("cat events | {kcat}")];
    let import = format!("{DRAVE_PRODUCE} --input json < export");
    // kcat reads no JSON.
    let converted = format!(r#"jq -r '.key + "\t" + .value' export | {kcat}"#);
    let cases = [
        ("plain", (PARTITIONS, lines("none"))),
        ("piped into 100 partitions", (100, piped)),
        ("JSON, against jq and kcat", (PARTITIONS, [import.clone(), converted])),
        ("JSON, against plain lines", (PARTITIONS, [import, format!("{kcat} < events")])),
        ("zstd", (PARTITIONS, lines("zstd"))),
        ("lz4", (PARTITIONS, lines("lz4"))),
        ("gzip", (PARTITIONS, lines("gzip"))),
    ];
    with_each(&cases, |(partitions, lines)| {
        ratio(scale, cpu, |side| {
            with_topic(&system, "target", *partitions, |_| {
                let cost = shell.run(&lines[side])?;
                check_count(&shell, "target", count(scale)).map(|()| cost)
            })
        })
    })
}

pub fn consume(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let (_system, shell) = start(programs, kind, scale, PARTITIONS, "none")?;
    let cases = [
        ("plain", ["", ""]),
        ("JSON", ["--output json", "-J"]),
        ("`--grep`", ["--grep 'item-97[0-3]'", "| grep 'item-97[0-3]'"]),
        ("`--key`", ["--key customer-0", "-K ' ' | grep '^customer-0 '"]),
        ("`--field`", ["--field item=item-970", r#"| grep item-970 | jq -c 'select(.item == "item-970")'"#]),
    ];
    with_each(&cases, |[own, peer]| {
        let lines = [format!("{DRAVE_CONSUME} {own}"), format!("{KCAT_CONSUME} -t events {peer}")];
        same_output(&shell, scale, cpu, lines)
    })
}

/// Both lines must print the same number of records.
fn same_output(shell: &Shell, scale: &Scale, cost: fn(&LineCost) -> f64, lines: [String; 2]) -> Result<f64> {
    let [own, peer] = lines.each_ref().map(|line| shell.run(&format!("({line}) 2> /dev/null | wc -l")));
    ensure!(own?.output == peer?.output, "{lines:?} print different numbers of records");
    ratio(scale, cost, |side| shell.run(&format!("{} > /dev/null", lines[side])))
}

pub fn beside_idle_leaders(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let system = repair::start(programs, kind, 3, &[])?;
    let shell = shell(programs, &system)?;
    topics::create_led_by(system.address(), "events", &[1, 2, 3], &[])?;
    shell.run("seq -f %01000g 24000 | $DRAVE produce events --partition 2 --batch-records 50")?;
    let lines = [DRAVE_CONSUME.to_owned(), format!("{KCAT_CONSUME} -t events")];
    Ok(Found::default().with("elapsed time ÷ kcat", same_output(&shell, scale, elapsed, lines)?))
}

pub fn memory(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let (_system, shell) = start(programs, kind, scale, 200, "zstd")?;
    check_count(&shell, "events", count(scale))?;
    Ok(Found::default().with("MiB", shell.run(&format!("exec {DRAVE_CONSUME} > /dev/null"))?.peak_mib))
}
