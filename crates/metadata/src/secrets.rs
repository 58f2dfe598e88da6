//! Finds the credentials that a mirror no longer uses, so that the quorum erases them from its files.

use crate::change::{Change, MirrorSet};
use crate::{MetadataEntry, MetadataImage};
use common::mirror::MirrorSource;
use config::ClientConfig;

/// The client settings with a password, a client secret, a private key or a keytab.
const SECRET_KEYS: [&str; 5] = [
    "sasl.jaas.config",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.client.secret",
    "ssl.keystore.key",
    ClientConfig::KEYTAB,
];

/// Whether `new` lacks a secret of `old`.
pub(crate) fn drops_secret(old: &MetadataImage, new: &MetadataImage) -> bool {
    old.mirrors.iter().any(|(name, definition)| lacks_secret(new, name, &definition.source))
}

/// Whether `image` lacks a secret of `entry`.
pub(crate) fn has_dropped_secret(entry: &MetadataEntry, image: &MetadataImage) -> bool {
    entry.changes.iter().any(|change| match change {
        Change::MirrorSet(MirrorSet { name, definition: Some(definition) }) => {
            lacks_secret(image, name, &definition.source)
        }
        _ => false,
    })
}

fn lacks_secret(image: &MetadataImage, mirror: &str, source: &MirrorSource) -> bool {
    let present = |key: &str| image.mirrors.get(mirror).and_then(|definition| definition.source.0.get(key));
    SECRET_KEYS.iter().any(|key| source.0.get(*key).is_some_and(|secret| present(key) != Some(secret)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::MirrorDefinition;
    use crate::machine::MetadataMachine;
    use crate::principals::ConfigRequester;
    use raft::{LogPosition, StateMachine};

    type Settings<'a> = Option<&'a [(&'a str, &'a str)]>;

    const LOGIN: (&str, &str) = ("sasl.jaas.config", "password=1");
    const KEY: (&str, &str) = ("ssl.keystore.key", "key 1");
    const ADDRESS: (&str, &str) = ("bootstrap.servers", "a:1");

    /// The entry that follows the one at `predecessor`, and defines or deletes the mirror.
    fn entry(predecessor: u64, settings: Settings<'_>) -> Vec<u8> {
        let definition = settings.map(|settings| {
            let settings = settings.iter().map(|(key, value)| (key.to_string(), value.to_string()));
            Box::new(MirrorDefinition {
                source: MirrorSource(settings.collect()),
                source_cluster: "other".into(),
                options: Default::default(),
                owner: ConfigRequester { principal: "User:ann".into(), host: "::1".into() },
                is_paused: false,
                has_ended: false,
                promoted_topics: Default::default(),
                copied_acls: Default::default(),
            })
        });
        let changes = vec![Change::MirrorSet(MirrorSet { name: "m".into(), definition })];
        MetadataEntry { term: 1, predecessor, changes }.encode()
    }

    fn at(index: u64) -> LogPosition {
        LogPosition { term: 1, index }
    }

    fn machine_after(entries: &[Settings<'_>]) -> MetadataMachine {
        let (mut machine, _) = MetadataMachine::new();
        for (predecessor, settings) in (0..).zip(entries) {
            machine.apply(at(predecessor + 1), &entry(predecessor, *settings));
        }
        machine
    }

    #[test]
    fn every_setting_of_a_mirror_that_is_named_as_a_secret_is_erased() {
        for key in MirrorSource::KEYS.iter().filter(|key| key.contains("secret") || key.contains("password"))
        {
            assert!(machine_after(&[Some(&[(key, "1")]), None]).has_dropped_secret(), "{key}");
        }
    }

    #[test]
    fn only_the_end_of_a_password_or_a_key_drops_a_secret() {
        let cases: [(Settings<'_>, Settings<'_>, bool); 9] = [
            (Some(&[(ClientConfig::KEYTAB, "1")]), Some(&[(ClientConfig::KEYTAB, "2")]), true),
            (None, Some(&[LOGIN]), false),
            (Some(&[LOGIN]), Some(&[LOGIN, ADDRESS]), false),
            (Some(&[ADDRESS]), None, false),
            (Some(&[LOGIN]), None, true),
            (Some(&[KEY]), None, true),
            (Some(&[LOGIN]), Some(&[(LOGIN.0, "password=2")]), true),
            (Some(&[LOGIN, KEY]), Some(&[LOGIN, (KEY.0, "key 2")]), true),
            (Some(&[LOGIN, ADDRESS]), Some(&[ADDRESS]), true),
        ];
        for (old, new, expected) in cases {
            assert_eq!(machine_after(&[old, new]).has_dropped_secret(), expected, "{old:?} to {new:?}");
        }
    }

    #[test]
    fn the_secret_of_an_entry_without_effect_is_dropped() {
        let mut machine = machine_after(&[None]);
        machine.apply(at(2), &entry(0, Some(&[LOGIN])));
        assert!(machine.has_dropped_secret());
        machine.apply(at(3), &entry(1, None));
        assert!(!machine.has_dropped_secret());
    }

    #[test]
    fn a_snapshot_reveals_which_secrets_were_dropped() {
        let mut snapshot = Vec::new();
        machine_after(&[Some(&[LOGIN]), Some(&[KEY])]).freeze()(&mut snapshot).unwrap();
        let mut lagging = machine_after(&[Some(&[LOGIN])]);
        lagging.restore(at(2), &snapshot).unwrap();
        assert!(lagging.has_dropped_secret());
        let is_dropped = lagging.dropped_secrets().unwrap();
        assert!(is_dropped(&entry(0, Some(&[LOGIN]))) && !is_dropped(&entry(1, Some(&[KEY]))));
    }
}
