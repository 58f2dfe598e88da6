//! The steps of a scenario. Each is one line.

use super::world::{Proposal, Wait, World};
use crate::partition::changes::{AwaitedOffset, BackgroundTask};
use crate::partition::checkpoint;
use crate::partition::committer::pace::CommitPace;
use crate::partition::replica::{Acks, ConsumerRead, Isolation, ReadPosition, ReadRecords, Replica};
use crate::partition::state::LagLimits;
use crate::partition::tests::appends::LeaderAppend;
use crate::partition::tests::close;
use crate::partition::tests::fetch::{self, Answer, Follower, log_of, values};
use bytes::Bytes;
use common::testing::Words;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use config::BrokerConfig;
use futures_util::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::checkpoint::write_epochs;
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use storage::epochs::EpochEntry;

impl World {
    pub fn step(&mut self, line: &str) {
        let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
        let words = Words::of(rest);
        match verb {
            "topic" => self.create(&words),
            "set" => self.configure(&words),
            "produce" => plain(&words).for_each(|value| self.produce(value, &words)),
            "time-out" => plain(&words).for_each(|name| self.time_out(name)),
            "fetch" => brokers(&words).for_each(|id| self.fetch(id)),
            "send-fetch" => brokers(&words).for_each(|id| {
                if let Some((request, isr_change)) = self.send_fetch(id) {
                    self.print(request);
                    self.propose(isr_change);
                }
            }),
            "receive" => brokers(&words).for_each(|id| {
                let answer = self.broker(id).answers.remove(0);
                let response = self.receive(id, answer);
                self.print(format!("{id} receives: {response}"));
            }),
            "sync" => brokers(&words).for_each(|id| self.sync(id)),
            "hold-commits" => brokers(&words).for_each(|id| self.life(id).pace(CommitPace::Held)),
            "commit" => brokers(&words).for_each(|id| self.life(id).commit()),
            "checkpoint" => brokers(&words).for_each(|id| self.checkpoint(id)),
            "read" => self.read(&words),
            "offsets" => brokers(&words).for_each(|id| self.offsets(id)),
            "read-replica" => self.read_replica(&words),
            "delete-records" => self.delete_records(words.number("below").expect("below")),
            "logs" => self.logs(),
            "advance" => self.advance(words.0[0].parse().expect("milliseconds")),
            "decide" => self.decide(&words),
            "idle" => brokers(&words).for_each(|id| self.idle(id)),
            "fetch-others" => {
                brokers(&words).for_each(|id| self.brokers[&id].last_fetch.note(self.now.mono));
            }
            "delay-metadata" => brokers(&words).for_each(|id| self.broker(id).is_metadata_delayed = true),
            "deliver-metadata" => brokers(&words).for_each(|id| {
                self.deliver_metadata(id, words.has("next"));
            }),
            "fence" | "unfence" | "begin-shutdown" => self.command(line),
            "end-wait" => self.command(&format!("end-waits {rest}\n  #1/0")),
            "report" => {
                let (broker, end) = rest.split_once(' ').expect("a broker and its log end");
                self.command(&format!("log-ends {broker}\n  #1/0 {end}"));
            }
            "elect" => brokers(&words).for_each(|id| self.elect(id)),
            "reassign" => self.command(&format!("reassign\n  orders/0 to={rest}")),
            "kill" => brokers(&words).for_each(|id| self.kill(id, false)),
            "cut-power" => brokers(&words).for_each(|id| self.kill(id, true)),
            "stop" => brokers(&words).for_each(|id| {
                close(self.life(id));
                self.kill(id, false);
            }),
            "forget" => brokers(&words).for_each(|id| self.broker(id).disk = Arc::new(FaultDisk::new(1))),
            "store-epochs" => self.store_epochs(&words),
            "conflicts" => self.conflicts(),
            "fail-leader" => self.fail_leader(),
            "start" => brokers(&words).for_each(|id| self.start(id, !words.has("unclean"))),
            _ => panic!("unknown step {line:?}"),
        }
    }

    fn create(&mut self, words: &Words<'_>) {
        let replicas = words.value("replicas").expect("replicas");
        let keys = pairs(words).filter(|pair| !pair.starts_with("replicas="));
        let keys: String = keys.map(|pair| format!(" set:{pair}")).collect();
        self.command(&format!("create-topics\n  orders assign=0:{replicas}{keys}"));
    }

    fn configure(&mut self, words: &Words<'_>) {
        let keys: String = pairs(words).map(|pair| format!(" set:{pair}")).collect();
        self.command(&format!("alter-configs\n  topic orders{keys}"));
    }

    fn produce(&mut self, value: &str, words: &Words<'_>) {
        let mut batch = BatchBuilder::new(Compression::NONE);
        if let Some(id) = words.number("producer") {
            let base_sequence = words.number("sequence").expect("sequence");
            batch = batch.producer(ProducerFields { id, epoch: 0, base_sequence });
        }
        batch.push(self.now.wall.unix_ms(), None, Some(value.as_bytes()), &[]);
        let records = batch.finish().unwrap().to_bytes();
        let acks = match words.value("acks") {
            Some("0") => Acks::None,
            Some("1") => Acks::Leader,
            _ => Acks::All,
        };
        let to = words.number("to").or(self.decided().leader).expect("a leader");
        let appended = self.replica(to).and_then(|replica| {
            replica.append(LeaderAppend { records, acks }, self.now).map_err(|refused| refused.code)
        });
        match appended {
            Err(code) => self.print(format!("{value}: {code:?}")),
            Ok(mut appended) => {
                let pending = appended.pending.take();
                let done = if pending.is_some() || acks == Acks::None { "" } else { ", acknowledged" };
                self.print(format!("{value}: offset {}{done}", appended.base_offset));
                self.waits.extend(pending.map(|outcome| Wait {
                    name: value.into(),
                    done: "acknowledged",
                    outcome: Box::pin(outcome),
                    timed_out: Box::new(move || appended.timed_out()),
                }));
            }
        }
    }

    fn time_out(&mut self, name: &str) {
        match self.waits.iter().position(|wait| wait.name == name) {
            None => self.print(format!("{name}: not pending")),
            Some(nth) => {
                let code = (self.waits.remove(nth).timed_out)();
                self.print(format!("{name}: {code:?}"));
            }
        }
    }

    fn fetch(&mut self, id: BrokerId) {
        let Some((request, isr_change)) = self.send_fetch(id) else { return };
        let answer = self.broker(id).answers.pop().expect("the response");
        let response = self.receive(id, answer);
        self.print(format!("{request}: {response}"));
        self.propose(isr_change);
    }

    /// Sends a fetch to the leader, and leaves the response in flight. Returns the output, and the ISR change that the
    /// leader proposes.
    fn send_fetch(&mut self, id: BrokerId) -> Option<(String, Option<Proposal>)> {
        let (leader, epoch) = self.leader_of(id).expect("a leader");
        let broker_epoch = self.broker_epoch(id);
        let asked = self.replica(id).and_then(|replica| {
            let leader = self.replica(leader)?;
            let follower = Follower { id, broker_epoch, table: &self.table(id), replica: &replica };
            let asked = fetch::ask(follower, &leader, epoch, self.now.mono);
            asked.ok_or(ErrorCode::NotLeaderOrFollower)
        });
        match asked {
            Err(code) => {
                self.print(format!("{id} cannot fetch from {leader}: {code:?}"));
                None
            }
            Ok((answer, isr_change)) => {
                let request = format!("{id} fetches from {leader} at {}", answer.asked.offset);
                self.broker(id).answers.push(answer);
                Some((request, isr_change.map(|change| self.proposal(leader, change))))
            }
        }
    }

    /// Applies a response. Returns its content, and the error if it was rejected.
    fn receive(&self, id: BrokerId, answer: Answer) -> String {
        let response = response(&answer);
        let replica = self.replica(id).expect("a replica");
        match fetch::act(&self.table(id), &replica, answer, self.now) {
            Some(Err(code)) => format!("{response}; rejected: {code:?}"),
            _ => response,
        }
    }

    fn sync(&mut self, id: BrokerId) {
        self.replica(id).expect("a replica").sync().unwrap();
    }

    fn checkpoint(&mut self, id: BrokerId) {
        let life = self.life(id);
        checkpoint::write(&life.table, &life.dirs.all()[0], checkpoint::ALL).unwrap();
    }

    fn read(&mut self, words: &Words<'_>) {
        let id = brokers(words).next().expect("a broker");
        let wanted = ReadPosition {
            offset: words.number("from").expect("from"),
            current_epoch: words.number("epoch").unwrap_or(LeaderEpoch::NONE),
            last_epoch: words.number("last").unwrap_or(LeaderEpoch::NONE),
        };
        let isolation = Isolation::ReadUncommitted;
        let may_follow = words.has("follower");
        let read = ConsumerRead { wanted, max_bytes: 1000, at_least_one: true, isolation, may_follow };
        let found = self.replica(id).and_then(|replica| replica.read(read));
        self.print(found.map_or_else(|code| format!("{code:?}"), |found| consumed(&found)));
    }

    fn offsets(&mut self, id: BrokerId) {
        let replica = self.replica(id).expect("a replica");
        let or_error = |found: Result<Offset, ErrorCode>| {
            found.map_or_else(|code| format!("{code:?}"), |offset| offset.to_string())
        };
        let latest = replica.latest(Isolation::ReadUncommitted).map(|located| located.offset);
        let newest = replica.at_max_timestamp(Isolation::ReadUncommitted);
        let newest = newest.map(|found| found.map_or(-1, |located| located.offset));
        let latest = or_error(latest);
        let newest = or_error(newest);
        self.print(format!(
            "earliest {}, latest {latest}, max timestamp {newest}",
            replica.earliest().offset
        ));
    }

    fn read_replica(&mut self, words: &Words<'_>) {
        let near: Vec<BrokerId> =
            words.0[0].split(',').map(|id| id.parse().expect("a broker's number")).collect();
        let leader = self.decided().leader.expect("a leader");
        let replica = self.replica(leader).expect("a replica");
        let chosen =
            replica.preferred_read_replica(words.number("from").expect("from"), |id| near.contains(&id));
        self.print(chosen.map_or("none".into(), |id| id.to_string()));
    }

    fn delete_records(&mut self, below: Offset) {
        let leader = self.decided().leader.expect("a leader");
        let replica = self.replica(leader).expect("a replica");
        match replica.delete_records(below) {
            Err(code) => self.print(format!("{code:?}")),
            Ok(start) => {
                self.print(format!("{leader}: log start {start}"));
                let published = replica.published().clone();
                let epoch = replica.published_offsets().leader_epoch;
                self.waits.push(Wait {
                    name: format!("deletion below {start}"),
                    done: "done",
                    outcome: published.wait_for(AwaitedOffset::LowWatermark, start, epoch).boxed(),
                    timed_out: Box::new(|| ErrorCode::RequestTimedOut),
                });
            }
        }
    }

    fn logs(&mut self) {
        for id in 1..=4 {
            let Ok(replica) = self.replica(BrokerId(id)) else { continue };
            let marks = replica.published_offsets();
            let log = log_of(&replica, marks.log_end);
            let (committed, rest): (Vec<_>, Vec<_>) =
                log.into_iter().partition(|(offset, _)| *offset < marks.high_watermark);
            let from =
                if marks.log_start > 0 { format!("from {}: ", marks.log_start) } else { String::new() };
            let committed = joined(committed);
            let rest = joined(rest);
            self.print(format!("{id}  {from}{committed} | {rest}").trim_end().to_owned());
        }
    }

    fn advance(&mut self, ms: u64) {
        self.now = self.now.plus(Duration::from_millis(ms));
        let limits = LagLimits::both(BrokerConfig::default().replication.lag_time_max);
        for id in (1..=4).map(BrokerId) {
            let Some(life) = &self.brokers[&id].life else { continue };
            for replica in life.table.take_dirty(BackgroundTask::IsrCheck) {
                let isr_change = replica.isr_tick(self.now.mono, limits);
                self.propose(isr_change.map(|change| self.proposal(id, change)));
            }
        }
    }

    fn decide(&mut self, words: &Words<'_>) {
        if words.has("late") {
            if self.delayed.is_empty() {
                return self.print("no request is delayed");
            }
            let late = self.delayed.remove(0);
            _ = self.answer_proposal(&late);
            return;
        }
        // Drops proposals that an image has settled.
        let mut proposals = std::mem::take(&mut self.proposals);
        proposals.retain(|proposal| self.proposer(proposal).is_some());
        self.proposals = proposals;
        if self.proposals.is_empty() {
            return self.print("no ISR change is proposed");
        }
        let proposal = self.proposals.remove(0);
        let replica = self.proposer(&proposal).expect("a pending proposal");
        let answer = if words.has("timeout") {
            self.delayed.push(proposal.clone());
            Err(ErrorCode::RequestTimedOut)
        } else {
            self.answer_proposal(&proposal)
        };
        let answer = if words.has("no-response") { Err(ErrorCode::RequestTimedOut) } else { answer };
        let again = replica.isr_answered(&proposal.change, answer);
        self.propose(again.map(|change| Proposal { change, ..proposal }));
    }

    /// The replica that made the proposal, while it is pending.
    fn proposer(&self, proposal: &Proposal) -> Option<Arc<Replica>> {
        let is_same = self.brokers[&proposal.by].lives == proposal.life;
        let replica = self.replica(proposal.by).ok().filter(|_| is_same)?;
        replica.is_isr_pending(&proposal.change).then_some(replica)
    }

    fn idle(&mut self, id: BrokerId) {
        let (leader, _) = self.leader_of(id).expect("a leader");
        let last_fetch = self.brokers[&id].last_fetch.clone();
        last_fetch.note(self.now.mono);
        let is_idle = self.replica(leader).expect("a replica").set_follower_idle(id, &last_fetch);
        self.print(format!("{id} {} the partition", if is_idle { "may omit" } else { "has to fetch" }));
    }

    /// Makes the broker the preferred replica, and elects that.
    fn elect(&mut self, id: BrokerId) {
        let others = self.decided();
        let others = others.replica_brokers().filter(|other| *other != id);
        let order: String = others.map(|other| format!(",{other}")).collect();
        self.controller.run(&format!("reassign\n  orders/0 to={id}{order}"));
        self.command("elect-leaders\n  orders/0");
    }

    fn store_epochs(&mut self, words: &Words<'_>) {
        let entry = |entry: &str| {
            let (epoch, start) = entry.split_once(':').expect("epoch:start offset");
            EpochEntry {
                epoch: epoch.parse().expect("an epoch"),
                start_offset: start.parse().expect("an offset"),
            }
        };
        let disk = &self.broker(words.0[0].parse().expect("a broker")).disk;
        write_epochs(&**disk, "/data/orders-0".as_ref(), &Vec::from_iter(words.0[1].split(',').map(entry)))
            .unwrap();
    }

    fn conflicts(&mut self) {
        let conflict =
            |id| Some(format!("{id} refuses to truncate to {}", self.replica(id).ok()?.conflict()?));
        let found: Vec<_> = (1..=4).map(BrokerId).filter_map(conflict).collect();
        self.print(if found.is_empty() { "none".into() } else { found.join(", ") });
    }

    fn kill(&mut self, id: BrokerId, loses_power: bool) {
        let broker = self.broker(id);
        broker.life = None;
        broker.answers.clear();
        if loses_power {
            broker.disk.crash();
        }
        self.command(&format!("fence {id}"));
    }
}

/// Words without a `=`.
fn plain<'a>(words: &Words<'a>) -> impl Iterator<Item = &'a str> {
    words.0.clone().into_iter().filter(|word| !word.contains('='))
}

fn pairs<'a>(words: &Words<'a>) -> impl Iterator<Item = &'a str> {
    words.0.clone().into_iter().filter(|word| word.contains('='))
}

fn brokers(words: &Words<'_>) -> impl Iterator<Item = BrokerId> {
    plain(words).filter_map(|word| word.parse().ok())
}

fn joined(log: Vec<(Offset, String)>) -> String {
    log.into_iter().map(|(_, value)| value).collect::<Vec<_>>().join(" ")
}

fn response(answer: &Answer) -> String {
    match &answer.sent {
        Err((code, start)) => format!("{code:?}, log start {start}"),
        Ok(sent) => match sent.diverging {
            Some((epoch, end)) => format!("diverging, epoch {epoch} ends at {end}"),
            None => with_watermark(values(&sent.records), sent.marks.high_watermark),
        },
    }
}

fn consumed(found: &ReadRecords) -> String {
    match found.diverging_epoch {
        Some((epoch, end)) => format!("diverging, epoch {epoch} ends at {end}"),
        None => {
            let bytes: Vec<u8> = found.slices.iter().flat_map(|slice| slice.read().unwrap()).collect();
            with_watermark(values(&Bytes::from(bytes)), found.high_watermark)
        }
    }
}

fn with_watermark(records: Vec<(Offset, String)>, high_watermark: Offset) -> String {
    let records = if records.is_empty() { "no records".into() } else { joined(records) };
    format!("{records}, high watermark {high_watermark}")
}
