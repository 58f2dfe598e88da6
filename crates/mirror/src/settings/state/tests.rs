use super::*;
use crate::settings::source::tests::values;

const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name=dlq";

fn state(settings: Settings) -> SettingsState {
    SettingsState { resources: [(ConfigResource::group("g"), settings)].into(), ..Default::default() }
}

fn pair(source: &str, local: &str, last: &str) -> (Settings, Settings) {
    let local = Settings { values: values(local), last: values(last), ..Default::default() };
    (Settings { values: values(source), ..Default::default() }, local)
}

fn effects((source, local): (Settings, Settings)) -> Vec<(DifferenceEffect, bool)> {
    SettingsState::differences(&state(source), &state(local))
        .iter()
        .map(|it| (it.effect, it.is_lag))
        .collect()
}

#[test]
fn a_setting_that_the_target_refuses_is_no_lag() {
    let (source, local) = pair("share.record.lock.duration.ms=300000", "", "");
    let source = SettingsState { refused: [("g".into(), "above the limit".into())].into(), ..state(source) };
    let [found] = &SettingsState::differences(&source, &state(local))[..] else { panic!("one difference") };
    assert!(found.fails_verification() && found.detail.ends_with("above the limit"), "{found:?}");
}

#[test]
fn a_setting_has_the_effect_that_clients_would_suffer_here() {
    let (filter, ttl) = ("drave.share.filter=key=a", "drave.share.ttl.ms=5");
    for (source, local, last, expected) in [
        ("cleanup.policy=compact,delete", "cleanup.policy=compact, delete", "", None),
        (
            "cleanup.policy=delete",
            "cleanup.policy=compact",
            "cleanup.policy=delete",
            Some((LosesRecords, false)),
        ),
        (
            "cleanup.policy=compact",
            "cleanup.policy=delete",
            "cleanup.policy=delete",
            Some((ChangesBehaviour, true)),
        ),
        ("", filter, filter, Some((SkipsRecords, true))),
        ("", filter, "", Some((SkipsRecords, false))),
        (filter, "", "", Some((ChangesBehaviour, true))),
        ("drave.share.ttl.ms=-1", ttl, "drave.share.ttl.ms=-1", Some((SkipsRecords, false))),
        (ttl, "drave.share.ttl.ms=9", ttl, Some((ChangesBehaviour, false))),
        ("", "segment.ms=5", "", Some((ChangesBehaviour, false))),
    ] {
        assert_eq!(effects(pair(source, local, last)), Vec::from_iter(expected), "{source} and {local}");
    }
}

#[test]
fn a_failback_does_not_list_the_pause_that_a_promotion_has_required() {
    let paused = "drave.schedule.paused=true";
    for (source, local, awaits_failback, count) in [
        ("", paused, true, 0),
        ("drave.schedule.paused=false", paused, true, 0),
        (paused, "", true, 1),
        ("", paused, false, 1),
    ] {
        let (source, local) = pair(source, local, local);
        assert_eq!(effects((source, Settings { awaits_failback, ..local })).len(), count);
    }
}

#[test]
fn settings_that_are_not_copied_are_warnings() {
    let (source, local) = pair("", "", "");
    assert_eq!(
        effects((Settings { omitted: values("min.insync.replicas=2"), ..source }, local)),
        [(Warning, false)]
    );
    let (source, local) = pair("share.auto.offset.reset=earliest", "drave.share.filter=key=a", "");
    assert_eq!(effects((Settings { is_optional: true, ..source }, local)), [(Warning, false)]);
}

#[test]
fn a_principal_differs_until_it_follows_or_a_user_takes_over() {
    let [ann, bob] = ["ann", "bob"].map(|name| format!("{DEAD_LETTERS};drave.principal=::1 User:{name}"));
    assert_eq!(effects(pair(&ann, &ann, &ann)), []);
    assert_eq!(effects(pair(&ann, &bob, &bob)), [(ChangesBehaviour, true)]);
    assert_eq!(effects(pair(&ann, &bob, &ann)), [(Warning, false)]);
}

#[test]
fn a_dead_letter_topic_that_stays_read_only_is_named() {
    let (source, local) = pair(DEAD_LETTERS, DEAD_LETTERS, DEAD_LETTERS);
    let local = SettingsState { read_only: ["dlq".into()].into(), ..state(local) };
    let found = SettingsState::differences(&state(source), &local);
    assert!(found[0].detail.contains("dead-letter topic dlq stays read-only"), "{found:?}");
}

#[test]
fn another_spelling_of_a_value_is_no_difference() {
    assert_eq!(["0", "0.50", "TRUE", "+7"].map(canonical), ["0.0", "0.5", "true", "7"].map(canonical));
    assert_ne!(canonical("9223372036854775807"), canonical("9223372036854775806"));
    assert_ne!(canonical("Orders"), canonical("orders"));
}
