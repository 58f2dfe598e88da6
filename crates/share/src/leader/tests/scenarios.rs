//! Runs `tests/scenarios/share_leader/*.txt`.
//!
//! Each member has a connection. A request prints its response when it arrives, which may be after a later step.

use super::memory::{BATCH_BYTES, MemoryLetters, MemoryLog, MemoryStore, PARTITION};
use crate::leader::{
    ConnectionSessions, DeliveredBatches, FINAL_EPOCH, FetchResult, FetchRoom, INITIAL_EPOCH,
    LeasedPartition, SessionMember, ShareFetch, ShareLeader, ShareSession,
};
use crate::{Acknowledgement, AcquireMode, DeadLetters, OffsetRange, Redrive, RedriveReply};
use common::seam::Clock;
use common::testing::{Words, come_out_as_written, replay_lines};
use common::types::{ErrorCode, LeaderEpoch, LetterSpan, RedriveSource, TopicPartition};
use config::BrokerConfig;
use metadata::MetadataImage;
use metadata::change::{Change, ConfigResource, ConfigSet, FeatureLevel};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::batch::NO_TIMESTAMP;
use storage::sync::Mutex;
use tokio::runtime::Builder;
use tokio::task::yield_now;
use tokio::time::{Instant, advance};

const GROUP: &str = "g";
/// More steps than any request has.
const STEPS: usize = 100;

type Said = Arc<Mutex<Vec<String>>>;

struct Runner {
    leader: Arc<ShareLeader>,
    logs: Vec<Arc<MemoryLog>>,
    store: Arc<MemoryStore>,
    letters: Arc<MemoryLetters>,
    image: Arc<Mutex<MetadataImage>>,
    members: BTreeMap<String, Member>,
    connections: u64,
    said: Said,
}

struct Member {
    connection: u64,
    sessions: ConnectionSessions,
    next_epoch: i32,
}

#[test]
fn scenarios() {
    come_out_as_written("share_leader", |text| {
        let runtime = Builder::new_current_thread()
            .max_blocking_threads(1)
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        let mut runner = runtime.block_on(async { Runner::new() });
        replay_lines(text, |line| runtime.block_on(runner.run(&Words::of(line))))
    });
}

impl Runner {
    fn new() -> Runner {
        let mut image = MetadataImage::default();
        let level = FeatureLevel { name: metadata::features::SHARE_VERSION.into(), level: 1 };
        image.apply_all(&[Change::FeatureLevel(level)]).unwrap();
        let image = Arc::new(Mutex::new(image));
        let store = Arc::new(MemoryStore::new());
        let mut defaults = BrokerConfig::default().share_groups;
        defaults.max_sessions = 4;
        let newest = image.clone();
        let newest = move || Arc::new(newest.lock().clone());
        let letters = Arc::new(MemoryLetters::default());
        let leader = ShareLeader::new(Clock::start(), store.clone(), letters.clone(), defaults, newest);
        Runner {
            leader: Arc::new(leader),
            logs: (0..20).map(|partition| Arc::new(MemoryLog::new(partition))).collect(),
            store,
            letters,
            image,
            members: BTreeMap::new(),
            connections: 0,
            said: Said::default(),
        }
    }

    async fn run(&mut self, words: &Words<'_>) -> Vec<String> {
        self.step(words).await;
        for step in 0..STEPS {
            if step % 10 == 0 {
                // The only thread for blocking work has finished its earlier jobs then.
                tokio::task::spawn_blocking(|| ()).await.unwrap();
            }
            yield_now().await;
        }
        std::mem::take(&mut *self.said.lock())
    }

    async fn step(&mut self, words: &Words<'_>) {
        let log = self.logs[words.number("partition").unwrap_or(0)].clone();
        let first = words.name(1);
        let number = || first.parse::<i64>().expect("a number");
        match words.name(0).as_str() {
            // `age=5`: the records are 5 ms old.
            "log" => {
                let age = words.number("age").map(Duration::from_millis);
                let newest = age.map_or(NO_TIMESTAMP, |age| Clock::wall().minus(age).unix_ms());
                for batch in words.0[1..].iter().filter(|word| !word.contains('=')) {
                    let OffsetRange { first, last } = range(batch.trim_start_matches("aborted:"));
                    log.append(first, last, newest, batch.starts_with('a'));
                }
                log.commit(words.number("open"));
            }
            "marker" => log.append_marker(number()),
            "retention" => log.publish(|offsets| offsets.log_start = number()),
            "follower" => log.publish(|offsets| (offsets.leads, offsets.follows) = (false, true)),
            "leader" => {
                log.elect(number() as i32, words.number("end"));
                self.leader.role_changed(PARTITION);
            }
            "wait" => advance(Duration::from_millis(number() as u64)).await,
            "settings" => self.change_settings(words),
            "disable" => self.leader.metadata_changed(&MetadataImage::default()),
            "reset" => self.store.reset(number()),
            "hold" => _ = self.store.outcome.send_replace(None),
            "commit" => _ = self.store.outcome.send_replace(Some(Ok(()))),
            "fail" => {
                self.store.outcome.send_replace(Some(Err(ErrorCode::CoordinatorNotAvailable)));
            }
            "unknown" => *self.store.read_error.lock() = Some(ErrorCode::InvalidRequest),
            "writes" => self.say(format!("{} writes", self.store.take_writes())),
            "close" => self.letters.is_closed.store(true, Ordering::Relaxed),
            "open" => self.letters.is_closed.store(false, Ordering::Relaxed),
            "letters" => self.say_letters(),
            "failures" => {
                for (_, [redelivered, dead]) in self.leader.take_failures() {
                    self.say(format!("{redelivered} redelivered, {dead} dead-lettered"));
                }
            }
            "outcomes" => self.say_outcomes(),
            // The argument is the end of the finished records by the stored state.
            "expire" => {
                let (leader, finished) = (self.leader.clone(), number());
                tokio::spawn(async move { leader.expire_oldest(GROUP, log, finished).await });
            }
            "recover" => self.recover(log),
            "disconnect" => _ = self.members.remove(&first),
            "librdkafka" => self.members[&first].sessions.set_client_software("confluent-kafka-python"),
            "session-timeout" => self.leader.release_member(SessionMember { group: GROUP, member: &first }),
            "locks" => self.say(format!("{first} has locks: {}", self.members[&first].sessions.has_locks())),
            "lose" => log.lose(number()),
            "fetch" => self.fetch(&first, words).await,
            "queue" => log.is_queue.store(true, Ordering::Relaxed),
            "copies" => self.letters.copies.store(!words.has("deleted"), Ordering::Relaxed),
            "span" => self.store_span(words.0[1..].iter().map(|word| range(word).first).collect()),
            "problems" => {
                self.leader.problems().iter().for_each(|(_, problem)| self.say(format!("{problem:?}")))
            }
            "reopen" | "discard" | "list" => self.reopen(&first, words),
            "lease" | "await" | "delete" | "hide" | "counts" => self.without_session(log, words),
            "stop" => self.leader.store_leases().await,
            "loaded" => self.say(format!("{} loaded", self.leader.stats().len())),
            kind => self.acknowledge(kind, &first, words),
        }
    }

    fn say(&self, text: String) {
        self.said.lock().push(text);
    }

    fn recover(&self, log: Arc<MemoryLog>) {
        let (leader, said) = (self.leader.clone(), self.said.clone());
        tokio::spawn(async move {
            let has_begun = leader.recover_merged(GROUP, log).await;
            said.lock().push(format!("the recovery has begun: {has_begun}"));
        });
    }

    fn store_span(&self, failed: Vec<i64>) {
        let (first, last, records) = (failed[0], failed[failed.len() - 1], failed.len() as u32);
        let (at, epoch, width) = (PARTITION, LeaderEpoch(0), last - first + 1);
        let source = RedriveSource::Span(LetterSpan { at, epoch, first, last, records, width });
        self.store.add_given_up(OffsetRange { first, last }.with_source(Some(source)));
        *self.letters.named.lock() = failed;
    }

    /// The stored counts that are not zero.
    fn say_outcomes(&self) {
        let names = ["accepted", "filtered", "skipped", "dead-lettered", "dropped", "expired", "redriven"];
        for outcomes in self.store.outcomes.lock().values() {
            let counts = outcomes.numbers().into_iter().skip(2).zip(names).filter(|(count, _)| *count != 0);
            counts.for_each(|(count, name)| self.say(format!("{count} {name}")));
        }
    }

    /// The dead letters since the last call, and the partitions that wait for others.
    fn say_letters(&self) {
        let written = std::mem::take(&mut *self.letters.written.lock());
        written.iter().for_each(|DeadLetters { offsets, delivery_count, reason }| {
            self.say(format!("{} #{delivery_count} {reason:?}", show(*offsets)));
        });
        let stats = self.leader.stats();
        let stopped = stats.values().filter(|stats| stats.waits_for_dead_letters).count();
        if stopped > 0 {
            self.say(format!("{stopped} stopped"));
        }
    }

    fn change_settings(&mut self, words: &Words<'_>) {
        let mut image = self.image.lock();
        for (key, value) in words.0[1..].iter().filter_map(|word| word.split_once('=')) {
            let resource = ConfigResource::group(GROUP);
            let set = ConfigSet { resource, key: key.to_owned(), value: value.to_owned() };
            image.apply_all(&[Change::ConfigSet(set)]).unwrap();
        }
        self.leader.metadata_changed(&image);
    }

    /// Opens or continues the session of a member. `epoch=0` opens it anew, if the request can do that.
    fn session(
        &mut self,
        name: &str,
        words: &Words<'_>,
        can_open: bool,
    ) -> Result<Arc<ShareSession>, ErrorCode> {
        let connections = &mut self.connections;
        let member = self.members.entry(name.to_owned()).or_insert_with(|| {
            *connections += 1;
            Member { connection: *connections, sessions: ConnectionSessions::default(), next_epoch: 0 }
        });
        let epoch = words.number("epoch").unwrap_or(member.next_epoch);
        let id = SessionMember { group: GROUP, member: words.value("as").unwrap_or(name) };
        let session = match epoch {
            INITIAL_EPOCH if can_open => self.leader.open_session(id, member.connection, &member.sessions)?,
            epoch => self.leader.continue_session(id, epoch)?,
        };
        member.sessions.adopt(&self.leader, &session);
        member.next_epoch = epoch + 1;
        Ok(session)
    }

    async fn fetch(&mut self, name: &str, words: &Words<'_>) {
        let session = match self.session(name, words, true) {
            Ok(session) => session,
            Err(code) => return self.say(format!("{name}: {code:?}")),
        };
        let forgotten = words.number("forget").map(|partition| TopicPartition { partition, ..PARTITION });
        let partitions = self.logs.iter().take(words.number("partitions").unwrap_or(1));
        session.update(partitions.map(|log| crate::leader::ShareLog::partition(&**log)), forgotten).unwrap();
        let room = FetchRoom {
            records: words.number("max").unwrap_or(500),
            bytes: words.number("bytes").unwrap_or(usize::MAX),
            min_bytes: words.number("min").unwrap_or(1),
            mode: AcquireMode::from_code(words.number("mode").unwrap_or(1)).expect("a mode"),
            joins_others: false,
        };
        let (mut partitions, mut failed) = (vec![], vec![]);
        let turn = match room.records {
            0 => session.without_turn(),
            _ => session.next_turn(words.number("metadata").unwrap_or(0), self.members[name].connection),
        };
        for &at in &turn.partitions {
            if words.number("denied") == Some(at.partition) {
                failed.push((at, ErrorCode::TopicAuthorizationFailed));
                continue;
            }
            match self.leader.open_partition(&session, self.logs[at.partition as usize].clone()) {
                Ok(led) => partitions.push(led),
                Err(code) => failed.push((at, code)),
            }
        }
        if words.has("counting") {
            self.say(format!("{name} visits {}", partitions.len()));
        }
        let mut fetch = ShareFetch::new(session, &turn, partitions, failed, room);
        let max_wait = Duration::from_millis(words.number("wait").unwrap_or(500));
        let (name, said) = (name.to_owned(), self.said.clone());
        tokio::spawn(async move {
            fetch.read().await;
            fetch.wait(Instant::now() + max_wait).await;
            let results = fetch.into_results();
            let results: Vec<_> = results.iter().map(|(at, result)| describe(*at, result)).collect();
            let results = if results.is_empty() { "nothing".to_owned() } else { results.join(", ") };
            said.lock().push(format!("{name}: {results}"));
        });
    }

    /// `lease HOLDER max=1 for=1000`, `delete HOLDER offset=0 epoch=1`, `hide HOLDER offset=0 for=0`
    fn without_session(&self, log: Arc<MemoryLog>, words: &Words<'_>) {
        let (step, name, said) = (words.name(0), words.name(1), self.said.clone());
        let duration = Duration::from_millis(words.number("for").unwrap_or(30_000));
        let (offset, records) = (words.number("offset").unwrap_or(0), words.number("max").unwrap_or(1));
        let partition = self.leader.leased_partition(GROUP, log).expect("a leader");
        let epoch = words.number("epoch").map_or(partition.epoch(), LeaderEpoch);
        let holder = self.leader.lease_holder(GROUP, &name, duration).expect("memory");
        let room = FetchRoom {
            records,
            bytes: usize::MAX,
            min_bytes: 0,
            mode: AcquireMode::RecordLimit,
            joins_others: false,
        };
        let request = async move {
            partition.ready().await?;
            match &*step {
                "lease" => {
                    let records = partition.acquire(&holder, room, Duration::MAX).await?;
                    return Ok(records.map_or("nothing".into(), |records| describe(PARTITION, &Ok(records))));
                }
                "counts" => return Ok(format!("waiting and locked {:?}", partition.counts()?)),
                "await" => LeasedPartition::wait_for_any(&[&partition], &holder).await,
                "delete" => {
                    drop(partition.accept(&holder.member, offset, epoch)?.await.expect("an outcome")?)
                }
                _ => partition.end_in(&holder.member, offset, epoch, duration)?,
            }
            Ok::<String, ErrorCode>("done".into())
        };
        tokio::spawn(async move {
            let outcome = request.await.unwrap_or_else(|code| format!("{code:?}"));
            said.lock().push(format!("{name}: {outcome}"));
        });
    }

    fn reopen(&mut self, name: &str, words: &Words<'_>) {
        let session = self.session(name, words, true).expect("a session");
        let led = self.leader.open_partition(&session, self.logs[0].clone()).expect("a partition");
        let request = match words.name(0).as_str() {
            "reopen" => Redrive::Reopen,
            "discard" => Redrive::Discard,
            _ => Redrive::List,
        };
        let outcome =
            led.redrive(request(words.0[2..].iter().copied().map(range).collect())).expect("a leader");
        let (name, said) = (name.to_owned(), self.said.clone());
        tokio::spawn(async move {
            let outcome = match outcome.await.expect("an outcome").map(|reply| reply.expect("counts")) {
                Err(code) => format!("{code:?}"),
                Ok(RedriveReply::Counts(counts)) => format!("{counts:?}"),
                Ok(RedriveReply::Listed { start, given_up, .. }) => {
                    given_up.iter().fold(format!("start {start}, given up:"), |text, range| {
                        text + " " + &show((*range).into())
                    })
                }
            };
            said.lock().push(format!("{name}: {outcome}"));
        });
    }

    fn acknowledge(&mut self, kind: &str, name: &str, words: &Words<'_>) {
        let kinds = ["gap", "accept", "release", "reject", "renew"];
        let kind = kinds.iter().position(|known| *known == kind).unwrap_or_else(|| panic!("no step {kind}"));
        let session = match self.session(name, words, false) {
            Ok(session) => session,
            Err(code) => return self.say(format!("{name}: {code:?}")),
        };
        let offsets = words.0[2..].iter().filter(|word| !word.contains('='));
        let types = [kind as i8];
        let acknowledgements: Vec<_> =
            offsets.clone().map(|word| Acknowledgement { offsets: range(word), types: &types }).collect();
        let partition = words.number("partition").unwrap_or(0);
        let led = session.led(TopicPartition { partition, ..PARTITION });
        let staged = led.ok_or(ErrorCode::InvalidRecordState).and_then(|led| {
            let is_renewal = kinds[kind] == "renew";
            if acknowledgements.is_empty() {
                return Ok(None);
            }
            led.acknowledge(&session, &acknowledgements, is_renewal)
        });
        if words.number("epoch") == Some(FINAL_EPOCH) {
            self.leader.close_session(&session);
        }
        let text = format!("{name}: {} {}", kinds[kind], offsets.copied().collect::<Vec<_>>().join(" "));
        let said = self.said.clone();
        tokio::spawn(async move {
            let outcome = match staged {
                Ok(Some(written)) => written.await.expect("an outcome").map(drop),
                Ok(None) => Ok(()),
                Err(code) => Err(code),
            };
            let outcome = outcome.map_or_else(|code| format!("{code:?}"), |()| "done".to_owned());
            said.lock().push(format!("{text}: {outcome}"));
        });
    }
}

/// The acquired offsets with their delivery counts, and the batches that are sent.
fn describe(at: TopicPartition, result: &FetchResult) -> String {
    let partition = if at == PARTITION { String::new() } else { format!("partition {}: ", at.partition) };
    let records = match result {
        Ok(records) => records,
        Err(code) => return format!("{partition}{code:?}"),
    };
    let acquired =
        records.acquired.iter().map(|range| format!("{} #{}", show(range.offsets), range.delivery_count));
    let DeliveredBatches::Log(slice) = &records.batches else {
        return format!("{partition}{} of dead letters", acquired.collect::<Vec<_>>().join(" "));
    };
    let first = slice.at as usize / BATCH_BYTES;
    let last = first + slice.len / BATCH_BYTES - 1;
    let batches = if first == last { format!("batch {first}") } else { format!("batches {first}-{last}") };
    format!("{partition}{} of {batches}", acquired.collect::<Vec<_>>().join(" "))
}

fn show(OffsetRange { first, last }: OffsetRange) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

/// `3-7` or `3`
fn range(word: &str) -> OffsetRange {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    let offset = |text: &str| text.parse().expect("an offset");
    OffsetRange { first: offset(first), last: offset(last) }
}
