//! The seeds that CI runs, one test each. `faults.md` lists the deliberate faults that they detect.

use crate::scenario::SCENARIOS;

/// The first seed of a scenario runs in the plain gate, and all of them in its area.
macro_rules! seeds {
    ($($area:ident { $($scenario:ident: $first:ident $(, $further:ident)*;)+ })+) => {
        const LISTED: &[&str] = &[$($(stringify!($scenario),)+)+];
        $(mod $area {
            $(mod $scenario {
                seeds!(@test $scenario $first);
                $(seeds!(@test $scenario $further #[ignore = "slow"]);)*
            })+
        })+
    };
    (@test $scenario:ident $seed:ident $(#[$attribute:meta])?) => {
        #[test]
        $(#[$attribute])?
        fn $seed() {
            let seed = stringify!($seed).trim_start_matches("seed_").parse().expect("seed_NUMBER");
            assert!(crate::seeds::passes(stringify!($scenario), seed));
        }
    };
}

seeds! {
    replication {
        trouble: seed_0, seed_1, seed_2, seed_3, seed_4, seed_5, seed_6, seed_7, seed_8, seed_9;
        swarm: seed_42, seed_171, seed_373, seed_768, seed_2172;
        quiet: seed_3, seed_0, seed_2, seed_7, seed_16, seed_19;
        stops: seed_0, seed_1, seed_2, seed_3;
        two_stops: seed_0, seed_1;
        full_restart: seed_0, seed_1, seed_2, seed_3;
        refusals: seed_0, seed_1, seed_2, seed_3;
        leader_proof: seed_0, seed_1, seed_2, seed_3;
        own_tail: seed_0, seed_1;
        held_stream: seed_0, seed_1;
        timing: seed_0, seed_1;
        slow_links: seed_0, seed_1, seed_2;
    }
    transactions {
        late_requests: seed_0, seed_1, seed_2, seed_3;
    }
    protocol {
        sustained_load: seed_1, seed_0, seed_2, seed_3, seed_4, seed_5, seed_6, seed_7, seed_8, seed_9,
            seed_10, seed_11, seed_12, seed_13, seed_14, seed_15, seed_16, seed_17, seed_18, seed_19, seed_20,
            seed_21, seed_22, seed_23, seed_24, seed_25, seed_26, seed_27, seed_28, seed_29, seed_30, seed_31,
            seed_32, seed_33, seed_34, seed_35, seed_36, seed_37, seed_38, seed_39;
    }
    storage {
        restored_disks: seed_0, seed_1, seed_2, seed_3, seed_4, seed_5, seed_6, seed_7, seed_8, seed_9,
            seed_10, seed_11;
        damaged_files: seed_0, seed_1, seed_2;
        lost_log: seed_0, seed_1, seed_2, seed_3;
        blackout: seed_0, seed_1, seed_2, seed_3, seed_4, seed_5;
        stalled_disk: seed_0, seed_1;
        found_directory: seed_0, seed_1;
    }
    quorum {
        wiped_voters: seed_0, seed_1, seed_2, seed_3;
        controllers: seed_0, seed_1;
        firewall: seed_0, seed_1, seed_2, seed_3, seed_4, seed_5;
        deaf_controller: seed_0, seed_1, seed_2, seed_3, seed_5, seed_9;
        cuts: seed_280, seed_5, seed_21, seed_79, seed_86, seed_124, seed_138, seed_143, seed_191, seed_193, seed_202,
            seed_262, seed_306, seed_321;
        lost_vote: seed_0, seed_1;
        in_doubt: seed_0, seed_1;
        lost_rack: seed_0, seed_1;
        silent_broker: seed_0, seed_1, seed_2;
        hiccups: seed_0, seed_1, seed_2, seed_3;
        operator: seed_0, seed_1, seed_2, seed_3, seed_4, seed_5;
        balancing: seed_0, seed_1, seed_2, seed_3, seed_4;
    }
    queues {
        combined: seed_2, seed_3, seed_4, seed_5, seed_10, seed_11, seed_14, seed_27;
        failing_jobs: seed_0, seed_1, seed_2, seed_3;
        rewinds: seed_0, seed_1, seed_2, seed_3;
        fifo: seed_0, seed_1, seed_2, seed_3, seed_4, seed_7;
    }
    tiering {
        tiering: seed_0, seed_1, seed_2, seed_3, seed_4, seed_5, seed_6, seed_7, seed_8, seed_9;
        backups: seed_0, seed_1, seed_2, seed_3;
        backed_up_changes: seed_0, seed_1, seed_2, seed_3;
        transfers: seed_0, seed_1, seed_2, seed_3;
        unclean_tiering: seed_0, seed_1;
    }
    mirrors {
        mirroring: seed_0, seed_1, seed_2, seed_3;
        transitions: seed_0, seed_1, seed_2, seed_3;
    }
    schemas {
        schemas: seed_0, seed_1, seed_2, seed_3;
    }
}

#[test]
fn every_scenario_is_listed() {
    for (name, _) in SCENARIOS {
        assert!(LISTED.contains(&name), "{name} has no seed in this table");
    }
}
