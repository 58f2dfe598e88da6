//! A run: all work in turn. Progress is printed, and the raw figures are saved after each piece of work.

use crate::record::{Found, JAVA, Machine, Record, Round};
use crate::report;
use crate::system::{
    Build, Kind, Programs, Setup, System, Zones, isolate_ports, java_version, kafka_home, on_path,
};
use crate::work::{BEDS, Bed, DRAVE, JIT_SHARE, Run, Scale, Work, published, warm_round};
use crate::{Choice, Options};
use anyhow::{Context, Result, anyhow, bail, ensure};
use common::seam::catch_panic;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

pub fn run(options: &Options) -> Result<()> {
    let known: Vec<&str> = BEDS.iter().flat_map(|bed| bed.works).map(|work| work.id).collect();
    let strange = options.only.iter().find(|start| !known.iter().any(|id| id.starts_with(start.as_str())));
    if let Some(strange) = strange {
        bail!("no workload name starts with {strange}; available workloads: {}", known.join(", "));
    }
    let programs = programs(options)?;
    // Running brokers can only be reached from the machine's own network.
    if options.also.is_empty() {
        isolate_ports()?;
    }
    let mut scale = if options.quick { Scale::QUICK } else { Scale::FULL };
    if let Some(rounds) = options.rounds {
        (scale.rounds, scale.client_rounds) = (rounds, rounds);
    }
    scale.slow_rounds = options.slow_rounds.or(options.rounds).unwrap_or(scale.slow_rounds);
    let out = options.out();
    let mut record = Record { machine: machine(&programs), quick: options.quick, runs: 1, rounds: vec![] };
    if options.keep {
        keep_others(&out, &mut record, &options.only)?;
    }
    let (chosen, is_published) = (options.systems.clone(), options.published);
    let mut session = Session { programs, scale, record, out, chosen, is_published, kafka: None };
    let begun = Instant::now();
    let mut beds: Vec<&Bed> = BEDS.iter().collect();
    // Beds that can share a warm Kafka follow each other.
    beds.sort_by_key(|bed| {
        (
            !bed.works.iter().any(is_shared),
            bed.has_zones,
            (bed.has_tls, bed.has_sasl_ssl),
            (bed.has_share_groups, bed.has_authorizer),
            bed.nodes,
        )
    });
    for bed in beds {
        let works: Vec<&Work> = bed.works.iter().filter(|work| is_wanted(work, options)).collect();
        if !works.is_empty() {
            session.in_bed(bed, &works)?;
        }
    }
    let out = &session.out;
    eprintln!("done after {:.0?}; raw results: {}", begun.elapsed(), out.display());
    if options.published {
        eprintln!("next: measure the failover times, then run `drave-bench publish`");
    } else {
        report::of(out)?;
    }
    let failed = session.record.rounds.iter().filter(|round| round.failed.is_some()).count();
    ensure!(failed == 0, "{failed} of {} rounds failed", session.record.rounds.len());
    Ok(())
}

fn is_wanted(work: &Work, options: &Options) -> bool {
    is_named(work.id, &options.only) && (!options.published || published::rounds(work.id).is_some())
}

fn is_shared(work: &Work) -> bool {
    matches!(work.run, Run::Shared(_) | Run::Client(..))
}

fn is_named(id: &str, only: &[String]) -> bool {
    only.is_empty() || only.iter().any(|start| id.starts_with(start.as_str()))
}

/// Gives `now` the figures of earlier runs for work outside `only`, if they are comparable.
fn keep_others(out: &Path, now: &mut Record, only: &[String]) -> Result<()> {
    let before = Record::read(out)?;
    ensure!(
        before.quick == now.quick && before.machine.is_like(&now.machine),
        "{} was recorded with a different machine, version or scale: run without --keep",
        out.display()
    );
    now.rounds = before.rounds.into_iter().filter(|round| !is_named(&round.work, only)).collect();
    if !now.rounds.is_empty() {
        now.runs += before.runs;
    }
    Ok(())
}

/// A run with its figures so far.
struct Session {
    programs: Programs,
    scale: Scale,
    record: Record,
    out: PathBuf,
    /// Empty for all systems.
    chosen: Vec<Choice>,
    is_published: bool,
    /// Still running from the last bed.
    kafka: Option<(Setup, System)>,
}

impl Session {
    /// Runs all systems of a bed through its work, round by round. A failure is recorded, and the run
    /// continues.
    fn in_bed(&mut self, bed: &Bed, works: &[&Work]) -> Result<()> {
        eprintln!("{}", bed.title);
        let works = self.possible(works);
        let kinds = self.taking_part(bed);
        let needs_systems = works.iter().copied().any(is_shared);
        // Only the floor takes `syncs` from the setup.
        let kafka_setup = Setup { syncs: false, ..bed.setup() };
        // A JVM keeps the memory that earlier beds have used.
        let measures_memory = works.iter().any(|work| work.columns.contains(&"MiB"));
        let reuses_kafka = needs_systems && bed.kafka && !measures_memory;
        let mut warm = self.kafka.take().filter(|(setup, _)| reuses_kafka && *setup == kafka_setup);
        let zones = (needs_systems && bed.has_zones).then(|| Zones::enter(&self.programs.scratch));
        let start = |kind| match warm.take_if(|(_, kafka)| &kafka.kind == kind) {
            Some((_, kafka)) => Ok(kafka),
            None => match &zones {
                Some(Err(error)) => Err(anyhow!("{error:#}")),
                Some(Ok(_)) | None => System::start(kind, &self.programs, &bed.setup()),
            },
        };
        let systems: Vec<Result<System>> =
            if needs_systems { kinds.iter().map(start).collect() } else { vec![] };
        for work in works {
            eprintln!("  {}", work.title);
            for round in 0..self.rounds(work) {
                for nth in in_turn(kinds.len(), round) {
                    let found = without_panic(|| match work.run {
                        Run::Shared(run) | Run::Client(_, run) => running(&systems[nth]).and_then(|system| {
                            warm_round(system, &self.scale, round, |number| run(system, &self.scale, number))
                        }),
                        Run::Alone(run) | Run::Confined(run) => run(&self.programs, &kinds[nth], &self.scale),
                    });
                    self.record.rounds.push(noted(work, &kinds[nth], round, found));
                }
            }
            write(&self.record, &self.out)?;
        }
        let kafka = systems.into_iter().flatten().find(|system| system.kind == Kind::Kafka);
        self.kafka = kafka.map(|kafka| (kafka_setup, kafka));
        Ok(())
    }

    fn rounds(&self, work: &Work) -> usize {
        published::rounds(work.id).filter(|_| self.is_published).unwrap_or_else(|| work.rounds(&self.scale))
    }

    /// The works that can run on this machine.
    fn possible<'a>(&self, works: &[&'a Work]) -> Vec<&'a Work> {
        let is_possible = |work: &&Work| {
            let lacking = work.lacks(&self.programs);
            lacking.iter().for_each(|why| eprintln!("  {} is left out: {why}", work.title));
            lacking.is_none()
        };
        works.iter().copied().filter(is_possible).collect()
    }

    fn is_chosen(&self, kind: &Kind) -> bool {
        let choice = match kind {
            Kind::Floor => Choice::Floor,
            Kind::Drave(build) if *build == self.programs.drave => Choice::Drave,
            Kind::Drave(build) if build.has_write_caching => Choice::CachingDrave,
            Kind::Drave(_) => Choice::Earlier,
            Kind::Kafka => Choice::Kafka,
            Kind::TunedKafka(_) => Choice::TunedKafka,
            Kind::Other { .. } => Choice::Also,
        };
        self.chosen.is_empty() || self.chosen.contains(&choice)
    }

    fn taking_part(&self, bed: &Bed) -> Vec<Kind> {
        let (taking_part, left_out): (Vec<Kind>, Vec<Kind>) = kinds(&self.programs, bed)
            .into_iter()
            .filter(|kind| self.is_chosen(kind))
            .partition(|kind| bed.takes(kind));
        for kind in left_out.iter().filter(|kind| matches!(kind, Kind::Other { .. })) {
            eprintln!("  {} is left out: these workloads start their own brokers", kind.name());
        }
        taking_part
    }
}

/// Order of the systems in a round: A B C, then B C A. The first one is affected by the previous round, so
/// each takes a turn.
fn in_turn(count: usize, round: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |nth| (round + nth) % count)
}

/// A panic fails its round, and not the hours of work that follow.
fn without_panic(round: impl FnOnce() -> Result<Found>) -> Result<Found> {
    catch_panic(round).context("the benchmark panicked")?
}

/// A system that did not start fails in all its work.
fn running(system: &Result<System>) -> Result<&System> {
    system.as_ref().map_err(|error| anyhow!("{error:#}"))
}

/// Prints a round's figures and records them, or its error.
fn noted(work: &Work, kind: &Kind, round: usize, found: Result<Found>) -> Round {
    let name = kind.name();
    let (found, failed) = match found {
        Ok(found) => (found, None),
        Err(error) => (Found::default(), Some(format!("{error:#}"))),
    };
    let figure = |column: &&str| Some(format!("{column} {:.2}", found.figures.get(*column)?));
    let shown: Vec<String> = work.columns.iter().chain([&JIT_SHARE]).filter_map(figure).collect();
    let shown = failed.as_ref().map_or(shown.join("  "), |why| format!("FAILED: {why}"));
    eprintln!("    {round} {name:<13} {shown}");
    Round {
        work: work.id.into(),
        system: name.into(),
        round,
        figures: found.figures,
        latency: found.latency,
        memory: found.memory,
        failed,
    }
}

fn kinds(programs: &Programs, bed: &Bed) -> Vec<Kind> {
    let other =
        |(name, address): &(String, String)| Kind::Other { name: name.clone(), address: address.clone() };
    let kafka = programs.kafka.iter().flat_map(|_| [Kind::Kafka, Kind::TunedKafka(bed.tuning)]);
    let measured = [programs.drave.clone(), programs.drave.with_write_caching()];
    let builds = measured.into_iter().chain(programs.earlier.clone()).map(Kind::Drave);
    [Kind::Floor].into_iter().chain(builds).chain(kafka).chain(programs.others.iter().map(other)).collect()
}

fn programs(options: &Options) -> Result<Programs> {
    std::fs::create_dir_all(&options.scratch)?;
    let kafka = options.kafka.clone().or_else(kafka_home);
    match &kafka {
        Some(home) => ensure!(home.join("bin").is_dir(), "{} holds no Apache Kafka", home.display()),
        None => eprintln!("Apache Kafka is left out: DRAVE_KAFKA_HOME does not name one"),
    }
    // The manual describes the binary that its readers build. Packages take less CPU time.
    let profile = if options.published { "release" } else { "dist" };
    Ok(Programs {
        drave: Build::measured(options.drave.clone().map_or_else(|| build(profile), Ok)?),
        earlier: options
            .earlier
            .iter()
            .zip(0..)
            .map(|(program, number)| Build::earlier(program.clone(), number))
            .collect(),
        kafka: kafka.map(|home| home.canonicalize()).transpose()?,
        kcat: on_path("kcat"),
        minio: on_path("minio"),
        others: options.also.clone(),
        logs: options.logs.clone(),
        scratch: options.scratch.canonicalize()?,
    })
}

/// Builds Drave and returns its path.
fn build(profile: &str) -> Result<PathBuf> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let built = Command::new(cargo).args(["build", "--profile", profile, "--package", "drave"]).status();
    ensure!(
        built.context("cargo cannot be run: name a binary with --drave")?.success(),
        "Drave does not build"
    );
    let own = std::env::current_exe()?;
    let beside =
        own.parent().and_then(Path::parent).context("no target directory")?.join(profile).join("drave");
    ensure!(beside.exists(), "no {}: name a binary with --drave", beside.display());
    Ok(beside)
}

fn write(record: &Record, out: &Path) -> Result<()> {
    let text = serde_json::to_string_pretty(record)?;
    // An interrupted write must leave the old file intact.
    let new = out.with_extension("new");
    let written = std::fs::write(&new, text).and_then(|()| std::fs::rename(&new, out));
    written.with_context(|| format!("{} cannot be written", out.display()))
}

fn machine(programs: &Programs) -> Machine {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split_once(':').map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
    };
    let memory = field(&read("/proc/meminfo"), "MemTotal");
    let kib = memory.split_whitespace().next().and_then(|kib| kib.parse::<u64>().ok());
    Machine {
        cpu: field(&read("/proc/cpuinfo"), "model name"),
        cores: std::thread::available_parallelism().map_or(0, usize::from),
        memory_mib: kib.unwrap_or(0) / 1024,
        kernel: read("/proc/sys/kernel/osrelease").trim().into(),
        day: output(Command::new("date").args(["-u", "+%F"])),
        versions: versions(programs),
    }
}

fn versions(programs: &Programs) -> std::collections::BTreeMap<String, String> {
    let drave = output(Command::new(&programs.drave.program).arg("--version"));
    let kafka = programs.kafka.as_deref().and_then(kafka_version);
    let kafka = kafka.map(|version| (Kind::Kafka.name().to_owned(), version));
    let java = programs.kafka.as_deref().and_then(java_version).map(|version| (JAVA.to_owned(), version));
    let librdkafka = programs.kcat.as_deref().and_then(librdkafka_version);
    let librdkafka = librdkafka.map(|version| ("librdkafka".to_owned(), version));
    [(DRAVE.to_owned(), drave)].into_iter().chain(kafka).chain(java).chain(librdkafka).collect()
}

/// The version of librdkafka that kcat reports.
fn librdkafka_version(kcat: &Path) -> Option<String> {
    let said = output(Command::new(kcat).arg("-V"));
    Some(said.split_once("librdkafka ")?.1.split_whitespace().next()?.to_owned())
}

/// The version in the file names of Kafka's libraries.
fn kafka_version(home: &Path) -> Option<String> {
    let names = std::fs::read_dir(home.join("libs"))
        .ok()?
        .filter_map(|file| file.ok()?.file_name().into_string().ok());
    names
        .filter_map(|name| Some(name.strip_prefix("kafka-clients-")?.strip_suffix(".jar")?.to_owned()))
        .next()
}

fn output(command: &mut Command) -> String {
    let output = command.output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&output).trim().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_fails_only_its_round() {
        assert!(without_panic(|| panic!("a mistake in a workload")).is_err());
        assert!(without_panic(|| Ok(Found::default())).is_ok());
    }
}
