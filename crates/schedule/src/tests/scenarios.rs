//! Runs `tests/scenarios/schedule/*.txt`.
//!
//! Records have their value as key. `a@5000` is due 5000 ms after the start, `a+500` after 500 ms, and `a` at once.
//! Each step prints the records that reach the target, with the time since the start.

use super::world::{Call, Failure, World, since_start};
use crate::ScheduleMode;
use common::testing::{START, Words, come_out_as_written, replay_lines};
use std::time::Duration;
use storage::batch::Outcome;

#[test]
fn scenarios() {
    come_out_as_written("schedule", |text| {
        let mut world = World::new();
        replay_lines(text, |line| run(&mut world, &Words::of(line)))
    });
}

fn run(world: &mut World, words: &Words<'_>) -> Vec<String> {
    let number = || words.name(1).parse::<i64>().expect("a number");
    match words.name(0).as_str() {
        "produce" => {
            for word in words.0[1..].iter().filter(|word| !word.contains('=')) {
                produce(world, word, words.number("transaction"));
            }
        }
        "cancel" => _ = world.produce(words.number("transaction"), Some(&words.name(1)), None, &[]),
        // Cancellations of nothing.
        "fill" => (0..number()).for_each(|_| _ = world.produce(None, Some("nothing"), None, &[])),
        "cancel-late" => world.state.lock().late_cancellation = Some(words.name(1)),
        "commit" => world.end_transaction(number(), Outcome::Commit),
        "abort" => world.end_transaction(number(), Outcome::Abort),
        "wait" => world.wait(number() as u64),
        "clock" => world.set_clock(number()),
        "jump" => world.state.lock().jump = Duration::from_millis(number() as u64),
        "leader" => world.replace_leader(),
        "fail" => {
            let at = if words.has("append") { Call::Append } else { Call::Send };
            let after = words.number("after").unwrap_or(0);
            world.state.lock().failure = Some(Failure { at, is_applied: words.has("applied"), after });
        }
        "close" => world.state.lock().is_target_closed = true,
        "open" => world.state.lock().is_target_closed = false,
        "full" => world.state.lock().is_target_full = words.has("on"),
        "limit" => world.state.lock().max_message_bytes = number() as usize,
        "pause" => world.state.lock().mode = ScheduleMode::Paused,
        "end-at-send" => world.state.lock().ends_at_send = true,
        "resume" => world.state.lock().mode = ScheduleMode::Delivering,
        "expire-producers" => world.state.lock().producers.clear(),
        "delete-before" => world.state.lock().log_start = number(),
        "aside" => return vec![format!("{} set aside", world.state.lock().stats.set_aside)],
        "delete-target" => world.state.lock().target += 1,
        "log" => return vec![format!("begins with {}", world.state.lock().log_start)],
        "show" => return vec![format!("{} wait", world.state.lock().stats.waiting)],
        kind => panic!("no step {kind}"),
    }
    world.run();
    let arrived = std::mem::take(&mut world.state.lock().arrived);
    arrived.iter().map(|arrival| format!("{} ms: {}", since_start(arrival.at), arrival.value)).collect()
}

fn produce(world: &mut World, word: &str, transaction: Option<i64>) {
    let headers = |name, time: i64| vec![(name, time.to_string())];
    let (value, headers) = if let Some((value, at)) = word.split_once('@') {
        (value, headers("drave.deliver.at", START.wall.unix_ms() + at.parse::<i64>().expect("a time")))
    } else if let Some((value, delay)) = word.split_once('+') {
        (value, headers("drave.delay.ms", delay.parse().expect("a delay")))
    } else {
        (word, vec![])
    };
    world.produce(transaction, Some(value), Some(value), &headers);
}
