use super::*;
use crate::record::{Machine, Round};
use crate::work::{Bed, Bound, Goal, Run, Work};
use std::collections::BTreeMap;

/// These works are never run.
const RUN: Run = Run::Alone(|_, _, _| unreachable!());

const WORKS: &[Work] = &[
    Work {
        id: "produce-16k",
        row: 2,
        title: "produce 16 KiB batches",
        columns: &["MB/s", "CPU s/GB"],
        goals: &[
            Goal { figure: "CPU s/GB", bound: Bound::AtMost(0.25), of: Some("Apache Kafka") },
            Goal { figure: "MB/s", bound: Bound::AtLeast(1.0), of: Some("Floor") },
            Goal { figure: "CPU s/GB", bound: Bound::AtMost(1.0), of: None },
        ],
        run: RUN,
    },
    Work {
        id: "produce-256k",
        row: 1,
        title: "produce 256 KiB batches",
        columns: &["MB/s"],
        goals: &[Goal { figure: "MB/s", bound: Bound::AtLeast(1.0 / 3.0), of: Some("Apache Kafka") }],
        run: RUN,
    },
    Work {
        id: "failing",
        row: 3,
        title: "intermittent failures",
        columns: &["MB/s"],
        goals: &[
            Goal { figure: "MB/s", bound: Bound::AtLeast(2.0), of: Some("Floor") },
            Goal { figure: "MB/s", bound: Bound::AtLeast(1.0), of: Some("Apache Kafka") },
            Goal { figure: "MB/s", bound: Bound::AtLeast(1.0), of: None },
        ],
        run: RUN,
    },
    Work {
        id: "failing-once",
        row: 3,
        title: "single failure",
        columns: &["MB/s"],
        goals: &[Goal { figure: "MB/s", bound: Bound::AtLeast(1.0), of: None }],
        run: RUN,
    },
    Work {
        id: "left-out",
        row: 3,
        title: "skipped workload",
        columns: &["MB/s"],
        goals: &[Goal { figure: "MB/s", bound: Bound::AtLeast(2.0), of: Some("Floor") }],
        run: RUN,
    },
];

const TIMED_WORKS: &[Work] = &[
    Work { id: "closed", row: 4, title: "closed loop", columns: &["MB/s", "p99 µs"], goals: &[], run: RUN },
    Work {
        id: "open",
        row: 4,
        title: "open loop",
        columns: &["p99 µs"],
        goals: &[Goal { figure: "p99 µs", bound: Bound::AtMost(0.5), of: Some("Tuned Kafka") }],
        run: RUN,
    },
];

const BED: Bed = Bed { works: WORKS, ..Bed::ONE_NODE };
const TUNED_BED: Bed =
    Bed { title: "Latency", tuning: &[("a.bytes", "-1"), ("b.ms", "1")], works: TIMED_WORKS, ..BED };

fn round(work: &str, system: &str, round: usize, figures: [f64; 3]) -> Round {
    let names = ["MB/s", "CPU s/GB", "requests/s"];
    Round {
        work: work.into(),
        system: system.into(),
        round,
        figures: names.map(str::to_owned).into_iter().zip(figures).collect(),
        latency: vec![],
        memory: vec![],
        failed: None,
    }
}

fn timed(work: &str, system: &str, megabytes: f64, p99: f64) -> Round {
    let mut round = round(work, system, 0, [megabytes, 1.0, 1e3 * megabytes]);
    round.figures.insert("p99 µs".into(), p99);
    if system.contains("Kafka") {
        round.figures.insert("JIT %".into(), p99 / 100.0);
    }
    Round { latency: vec![(50.0, 80.0), (99.0, p99), (99.9, 2500.0)], ..round }
}

fn failed(work: &str, system: &str, number: usize) -> Round {
    let why = Some("the broker does not answer: timed out\nand more".into());
    Round { figures: BTreeMap::new(), failed: why, ..round(work, system, number, [0.0; 3]) }
}

fn record() -> Record {
    let versions = [("Drave", "drave 0.1.0"), ("Apache Kafka", "4.3.1"), ("Java", "17.0.15")];
    Record {
        machine: Machine {
            cpu: "Some CPU".into(),
            cores: 2,
            memory_mib: 8000,
            kernel: "6.1.0".into(),
            day: "2026-11-28".into(),
            versions: BTreeMap::from(versions.map(|(name, version)| (name.into(), version.into()))),
        },
        quick: true,
        runs: 1,
        rounds: vec![
            round("produce-16k", "Floor", 0, [900.0, 0.8, 55_000.0]),
            round("produce-16k", "Drave", 0, [850.0, 0.9, 52_000.0]),
            round("produce-16k", "Apache Kafka", 0, [250.0, 6.0, 15_000.0]),
            round("produce-16k", "Floor", 1, [1000.0, 0.7, 61_000.0]),
            round("produce-16k", "Drave", 1, [900.0, 1.1, 55_000.0]),
            round("produce-16k", "Apache Kafka", 1, [200.0, 4.0, 12_000.0]),
            round("produce-16k", "Floor", 2, [800.0, 0.9, 49_000.0]),
            round("produce-16k", "Drave", 2, [820.0, 0.95, 50_000.0]),
            round("produce-16k", "Apache Kafka", 2, [225.0, 5.0, 13_500.0]),
            round("produce-256k", "Floor", 0, [1500.0, 0.5, 5700.0]),
            round("produce-256k", "Drave", 0, [1400.0, 0.6, 5300.0]),
            round("failing", "Floor", 0, [500.0, 0.5, 500.0]),
            round("failing", "Drave", 0, [1400.0, 0.6, 5300.0]),
            failed("failing", "Apache Kafka", 0),
            failed("failing", "Floor", 1),
            round("failing", "Drave", 1, [1500.0, 0.6, 5300.0]),
            failed("failing", "Apache Kafka", 1),
            round("failing-once", "Drave", 0, [1500.0, 0.6, 5300.0]),
            failed("failing-once", "Drave", 1),
            timed("closed", "Drave", 100.0, 400.0),
            timed("closed", "Apache Kafka", 10.0, 200.0),
            timed("closed", "Tuned Kafka", 98.0, 500.0),
            timed("open", "Drave", 2.0, 300.0),
            timed("open", "Apache Kafka", 2.0, 900.0),
            timed("open", "Tuned Kafka", 2.0, 400.0),
        ],
    }
}

fn trace() -> Trace {
    let text = r#"{"mishap": "a leader killed", "bucket_ms": 100, "systems": {"Drave": [[-0.1, 100], [0, 90], [0.1, 100]]}}"#;
    serde_json::from_str(text).unwrap()
}

#[test]
fn a_record_is_written_as_a_page() {
    let record = record();
    let images = plots::all(&record, &[BED, TUNED_BED], Some(&trace())).unwrap();
    let page = replace_figures(None, &with_goals(&record, &[BED, TUNED_BED], &images)).unwrap();
    let expected = concat!(env!("CARGO_MANIFEST_DIR"), "/src/report/tests/benchmarks.md");
    if std::env::var_os("DRAVE_BLESS").is_some() {
        std::fs::write(expected, &page).unwrap();
    }
    assert_eq!(page, std::fs::read_to_string(expected).unwrap(), "run with DRAVE_BLESS=1 to update the file");
}

#[test]
fn plots_are_made_for_existing_figures() {
    let mut record = record();
    record.rounds[7].memory = vec![(0.0, 20.0), (1.0, 21.5)];
    record.rounds.push(round("open", "Floor", 0, [2.0, 1.0, 2000.0]));
    let images = plots::all(&record, &[BED, TUNED_BED], None).unwrap();
    let named: Vec<&str> = images.iter().map(|image| image.file.as_str()).collect();
    assert_eq!(named, ["memory-produce-16k.svg", "latency-open.svg", "produce-throughput.svg"]);
    let cases = [
        (
            1,
            vec!["Latency: open loop", "99.9 %", "1 ms", "Drave", "Apache Kafka", "Tuned Kafka"],
            vec!["Floor"],
        ),
        (2, vec!["16 KiB", "256 KiB", "1,500", "throughput, MB/s"], vec![]),
    ];
    for (image, present, absent) in cases {
        let svg = &images[image].svg;
        present
            .iter()
            .for_each(|text| assert!(svg.contains(text), "{text} is not in {}", images[image].file));
        absent.iter().for_each(|text| assert!(!svg.contains(text), "{text} is in {}", images[image].file));
    }
}

#[test]
fn kafka_leads_with_a_higher_rate_or_a_lower_cost() {
    let cases = [
        ([900.0, 1.0], [800.0, 2.0], ""),
        ([900.0, 1.0], [900.0, 1.0], ""),
        ([900.0, 1.0], [901.0, 2.0], "MB/s"),
        ([900.0, 1.0], [901.0, 0.9], "MB/s, CPU s/GB"),
    ];
    for (drave, kafka, columns) in cases {
        let round = |system, [rate, cost]: [f64; 2]| round("produce-16k", system, 0, [rate, cost, 1.0]);
        let record = Record { rounds: vec![round("Drave", drave), round("Apache Kafka", kafka)], ..record() };
        let item = format!("- [produce 16 KiB batches](page.md#produce-16-kib-batches): {columns}\n");
        let expected = if columns.is_empty() { "" } else { item.as_str() };
        assert_eq!(kafka_leads::list(&record, &[BED], "page.md"), expected);
    }
}

#[test]
fn a_lower_latency_is_a_lead_unless_the_rate_was_lower_too() {
    let cases = [
        ("Apache Kafka", 50.0, ""),
        ("Apache Kafka", 98.0, "p99 µs"),
        ("Apache Kafka", 200.0, "MB/s, p99 µs"),
        ("Tuned Kafka", 50.0, ""),
        ("Tuned Kafka", 200.0, "MB/s (when tuned), p99 µs (when tuned)"),
    ];
    for (kafka, megabytes, columns) in cases {
        let rounds = vec![timed("closed", "Drave", 100.0, 400.0), timed("closed", kafka, megabytes, 300.0)];
        let list = kafka_leads::list(&Record { rounds, ..record() }, &[TUNED_BED], "page.md");
        assert_eq!(list.trim().trim_start_matches("- [closed loop](page.md#closed-loop): "), columns);
    }
}

#[test]
fn a_page_without_the_tuned_kafka_says_that_defaults_limit_kafka() {
    let mut record = record();
    record.rounds.retain(|round| round.system != "Tuned Kafka");
    assert!(
        text::all(&record, &[TUNED_BED], &[])
            .contains("did not include a Kafka with `a.bytes=-1`, `b.ms=1`.")
    );
    record.rounds.retain(|round| round.system != "Apache Kafka");
    assert!(!text::all(&record, &[TUNED_BED], &[]).contains("a.bytes"));
}

#[test]
fn only_the_text_between_the_marks_changes() {
    let page = format!("before\n{BEGIN}old\n{END}after\n");
    assert_eq!(replace_figures(Some(&page), "new").unwrap(), format!("before\n{BEGIN}\nnew\n{END}after\n"));
    for page in ["", BEGIN, END] {
        assert!(replace_figures(Some(page), "new").is_err());
    }
}
