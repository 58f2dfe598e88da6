//! Scenarios in `tests/scenarios/partition/*.txt`: one partition on up to four brokers, without a network. The
//! decisions are those of the real controller.
//!
//! | step | effect |
//! |---|---|
//! | `topic replicas=1,2,3 KEY=VALUE…` | creates the topic; `set KEY=VALUE…` changes its configuration |
//! | `produce a b acks=1 to=2` | produces one batch for each value. Default: `acks=all`, to the leader. `producer=7 sequence=0`: idempotent |
//! | `time-out a` | the produce request of `a` times out |
//! | `fetch 2 3` | each broker fetches from the leader in its metadata, and applies the response |
//! | `send-fetch 2`, `receive 2` | the same in two steps, with the response in flight between them |
//! | `hold-commits 2`, `commit 2` | the process commits no more appends, except before it fetches; it commits them |
//! | `sync 2` | the broker syncs its log in place |
//! | `checkpoint 2` | the broker writes its checkpoints |
//! | `read 1 from=0` | a consumer fetches. `follower`: followers may answer. `epoch=`, `last=`: its leader epoch, and that of its last record |
//! | `offsets 1` | ListOffsets |
//! | `read-replica 2,3 from=0` | the replica of these that the leader prefers for a consumer (KIP-392) |
//! | `delete-records below=2` | DeleteRecords |
//! | `logs` | the records on each broker. Those left of the bar are below its high watermark |
//! | `advance 500` | milliseconds pass, and leaders check the lag of their followers |
//! | `decide` | the controller answers the first proposed ISR change. `timeout`: the request is delayed beyond its timeout. `late`: the first delayed request arrives. `no-response`: only the response is lost |
//! | `idle 2`, `fetch-others 2` | the follower omits the partition from its fetches; it fetches other partitions |
//! | `delay-metadata 2`, `deliver-metadata 2` | the broker gets no new images; it gets all of them, or with `next` the next one |
//! | `fence 2`, `unfence 2`, `begin-shutdown 2`, `elect 2`, `reassign 1,4` | commands to the controller |
//! | `report 2 last=0 end=3`, `end-wait 2` | without a leader, the broker reports the last epoch and the end of its log; it ends the wait of an unclean election, or with `absent` that for absent replicas |
//! | `kill 2`, `cut-power 2`, `start 2` | the process or machine stops, and the broker is fenced; a process starts; `unclean`: after a power cut |
//! | `stop 2` | the broker closes its logs, and is fenced |
//! | `forget 2` | the stopped broker loses its log, and nothing on its disk reveals that |
//! | `store-epochs 2 0:0,1:3` | replaces the leader epoch checkpoint of the stopped broker, as `epoch:start offset` |
//! | `conflicts` | the followers that refuse a truncation |
//! | `fail-leader` | the controller learns that the leader's log has failed |

mod steps;
mod world;

use common::testing::{come_out_as_written, replay_lines};
use world::World;

#[test]
fn scenarios() {
    come_out_as_written("partition", |text| {
        let mut world = World::new();
        replay_lines(text, |line| world.run(line))
    });
}
