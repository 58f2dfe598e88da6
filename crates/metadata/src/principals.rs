//! The principals on whose behalf brokers copy records to schedule targets, dead-letter topics and tables.
//!
//! They are stored among the values of the topic or group, so that they change in the same entry as its settings, and
//! are deleted and restored with them. Their keys are not in the table of settings: clients can neither set nor
//! describe them as settings. A mirror asks for them with a tagged field. The functions that separate them from
//! the settings include the [records of queues](crate::queue_records).

use crate::change::Operation;
use crate::image::AclRequester;
use crate::merge::{MergeStep, merge};
use crate::queue_records;
use common::types::UserGroups;
use config::{GroupSetting, Overrides, SCHEDULE_TARGET, TABLE_VALUE, has_table};
use serde::{Deserialize, Serialize};

/// The principal that last set the schedule target or a dead-letter setting.
const TARGET_PRINCIPAL: &str = "drave.principal";
/// The principal that has set the TTL since then. A TTL can turn every record into a dead letter. This principal does
/// not replace the other one, or an administrator who sets a TTL would approve a target that somebody else chose.
const TTL_PRINCIPAL: &str = "drave.principal.ttl";
const PRINCIPAL_KEYS: [&str; 2] = [TARGET_PRINCIPAL, TTL_PRINCIPAL];
/// The principal that last set `drave.table.value`. Mirrors copy neither.
pub(crate) const TABLE_PRINCIPAL: &str = "drave.principal.table";

pub const DEAD_LETTER_TOPIC: &str = GroupSetting::DEAD_LETTER_TOPIC_NAME.name;
const TARGET_KEYS: [&str; 3] =
    [SCHEDULE_TARGET, DEAD_LETTER_TOPIC, GroupSetting::DEAD_LETTER_COPY_RECORD_ENABLE.name];
pub const TTL: &str = GroupSetting::SHARE_TTL_MS.name;
/// The stored form of a principal that a mirror could not learn. Without a type, it is no client's principal.
const UNKNOWN: &str = "- unknown";

/// A user as the cluster stores it, for work that outlives its login. It has no groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigRequester {
    pub principal: String,
    /// The IP address as text.
    pub host: String,
}

/// A user who has just sent a request, with the groups of its token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresentUser {
    pub principal: String,
    /// The IP address as text.
    pub host: String,
    /// The last field, because 0.8.0 sends none, and ignores it.
    #[serde(default)]
    pub groups: UserGroups,
}

impl PresentUser {
    pub fn asking(&self, operation: Operation) -> AclRequester<'_> {
        AclRequester { principal: &self.principal, groups: &self.groups, host: &self.host, operation }
    }

    pub fn alone(&self) -> ConfigRequester {
        ConfigRequester { principal: self.principal.clone(), host: self.host.clone() }
    }
}

impl From<ConfigRequester> for PresentUser {
    fn from(ConfigRequester { principal, host }: ConfigRequester) -> PresentUser {
        PresentUser { principal, host, groups: UserGroups::default() }
    }
}

impl ConfigRequester {
    pub fn asking(&self, operation: Operation) -> AclRequester<'_> {
        AclRequester::alone(&self.principal, &self.host, operation)
    }

    /// The host comes first, because only the principal can contain spaces.
    fn encode(&self) -> String {
        format!("{} {}", self.host, self.principal)
    }

    fn decode(text: &str) -> ConfigRequester {
        let (host, principal) = text.split_once(' ').unwrap_or_default();
        ConfigRequester { principal: principal.to_owned(), host: host.to_owned() }
    }
}

/// The topic to which records are copied for a topic or group with these values.
pub fn copy_target(values: &Overrides) -> Option<&str> {
    let target = values.get(SCHEDULE_TARGET).or_else(|| values.get(DEAD_LETTER_TOPIC))?;
    Some(target.trim()).filter(|target| !target.is_empty())
}

/// The principals that all need the permission for a copy.
pub fn stored(values: &Overrides) -> impl Iterator<Item = ConfigRequester> {
    PRINCIPAL_KEYS.iter().filter_map(|key| values.get(*key)).map(|text| ConfigRequester::decode(text))
}

/// The principal on whose behalf the records of a topic with these values are added to its table.
pub fn of_table(values: &Overrides) -> Option<ConfigRequester> {
    values.get(TABLE_PRINCIPAL).map(|text| ConfigRequester::decode(text))
}

/// Whether the values have a target that was set before the cluster stored principals.
pub fn is_missing(values: &Overrides) -> bool {
    copy_target(values).is_some() && !values.contains_key(TARGET_PRINCIPAL)
}

/// Whether a client that gives a key this value, or deletes it, becomes a principal of the copies.
pub fn causes_copies(key: &str, value: Option<&str>) -> bool {
    TARGET_KEYS.contains(&key) || key == TTL && value.is_some_and(is_limited)
}

fn is_limited(ttl: &str) -> bool {
    ttl.trim().parse::<i64>().is_ok_and(|ms| ms >= 0)
}

/// The values that clients can see and change.
pub fn without_principals(values: &Overrides) -> Overrides {
    let mut values = values.clone();
    values.retain(|key, _| !is_principal_key(key));
    values
}

pub fn only_principals(values: &Overrides) -> Overrides {
    let principals =
        PRINCIPAL_KEYS.iter().filter_map(|key| Some((key.to_string(), values.get(*key)?.clone())));
    principals.chain(queue_records::lasting(values)).collect()
}

pub fn is_principal_key(key: &str) -> bool {
    PRINCIPAL_KEYS.contains(&key) || key == TABLE_PRINCIPAL || queue_records::is_record(key)
}

/// Whether a mirror could not learn a principal. With an authorizer, the copies wait until the target is set again.
pub fn is_unknown(values: &Overrides) -> bool {
    PRINCIPAL_KEYS.iter().any(|key| values.get(*key).is_some_and(|text| text == UNKNOWN))
}

/// Replaces the principals of a source's values with the unknown one.
pub fn with_unknown_principal(values: &Overrides) -> Overrides {
    let mut values = without_principals(values);
    if copy_target(&values).is_some() {
        values.insert(TARGET_PRINCIPAL.into(), UNKNOWN.into());
    }
    values
}

/// Whether both values cause the same copies.
pub fn has_same_copies(a: &Overrides, b: &Overrides) -> bool {
    TARGET_KEYS.iter().chain(&[TTL]).all(|key| a.get(*key) == b.get(*key))
}

/// The principals of the `merged` settings of a mirrored topic or group. Each setting keeps the principal of the
/// cluster in which it was chosen, so that neither cluster approves a choice of the other.
pub(crate) fn mirrored_principals(
    source: &Overrides,
    local: &Overrides,
    last: &Overrides,
    merged: &Overrides,
) -> Overrides {
    let records = queue_records::lasting(source);
    if copy_target(merged).is_none() {
        return records;
    }
    let follows = |key: &str| merge(source.get(key), local.get(key), last.get(key)) == MergeStep::Follow;
    let is_shared = |key: &str| merged.get(key) == source.get(key);
    let target_follows = TARGET_KEYS.into_iter().any(follows)
        || TARGET_KEYS.into_iter().all(is_shared) && follows(TARGET_PRINCIPAL);
    let first_of = |values: &Overrides, keys: &[&str]| {
        keys.iter().find_map(|key| values.get(*key)).map_or_else(|| UNKNOWN.to_owned(), String::clone)
    };
    let of_target = if target_follows {
        Some(first_of(source, &[TARGET_PRINCIPAL]))
    } else {
        local.get(TARGET_PRINCIPAL).cloned()
    };
    let setters = [TTL_PRINCIPAL, TARGET_PRINCIPAL];
    let of_ttl = if is_shared(TTL) && (target_follows || follows(TTL) || follows(TTL_PRINCIPAL)) {
        Some(first_of(source, &setters))
    } else {
        setters.iter().find_map(|key| local.get(*key)).cloned()
    };
    let is_other = of_ttl != of_target || source.get(TTL_PRINCIPAL) == of_ttl.as_ref();
    let of_ttl = of_ttl.filter(|_| is_other && merged.get(TTL).is_some_and(|ttl| is_limited(ttl)));
    let principals = PRINCIPAL_KEYS.into_iter().zip([of_target, of_ttl]);
    principals.filter_map(|(key, principal)| Some((key.to_owned(), principal?))).chain(records).collect()
}

/// Adds the principals to the validated `values` that replace the `stored` ones. `is_set` tells whether the request
/// sets a key, even to the value that it has: that is how another user takes over.
pub(crate) fn with_principals(
    stored: &Overrides,
    mut values: Overrides,
    requester: Option<&PresentUser>,
    is_set: impl Fn(&str) -> bool,
) -> Overrides {
    let records = stored.iter().filter(|(key, _)| queue_records::is_record(key));
    values.extend(records.map(|(key, value)| (key.clone(), value.clone())));
    let requester = requester.map(|user| user.alone().encode());
    let kept = |key: &str| stored.get(key).cloned();
    if has_table(&values) {
        let of_table = if is_set(TABLE_VALUE) { requester.clone() } else { kept(TABLE_PRINCIPAL) };
        values.extend(of_table.map(|principal| (TABLE_PRINCIPAL.to_owned(), principal)));
    }
    if copy_target(&values).is_none() {
        return values;
    }
    let principals = if TARGET_KEYS.iter().any(|key| is_set(key) || stored.get(*key) != values.get(*key)) {
        [requester, None]
    } else {
        let of_ttl = if is_set(TTL) { requester } else { kept(TTL_PRINCIPAL) };
        [kept(TARGET_PRINCIPAL), of_ttl.filter(|_| values.get(TTL).is_some_and(|ttl| is_limited(ttl)))]
    };
    let principals = PRINCIPAL_KEYS.into_iter().zip(principals);
    values.extend(principals.filter_map(|(key, principal)| Some((key.to_owned(), principal?))));
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_belongs_to_the_user_who_last_set_its_value() {
        let set = |stored: &Overrides, name: &str, key: &str, value: &str| {
            let user = PresentUser::from(ConfigRequester { principal: name.into(), host: "h".into() });
            let mut values = without_principals(stored);
            values.insert(key.into(), value.into());
            with_principals(stored, values, Some(&user), |set| set == key)
        };
        let owner = |values: &Overrides| of_table(values).map(|it| it.principal);
        let created = set(&Overrides::new(), "ann", TABLE_VALUE, "text");
        assert_eq!(owner(&set(&created, "bob", "retention.ms", "1")).as_deref(), Some("ann"));
        assert_eq!(owner(&set(&created, "bob", TABLE_VALUE, "text")).as_deref(), Some("bob"));
        assert_eq!(owner(&set(&created, "bob", TABLE_VALUE, "none")), None);
    }

    #[test]
    fn a_principal_can_be_a_distinguished_name() {
        let requester = ConfigRequester { principal: "User:CN=Ann Lee, O=Shop".into(), host: "::1".into() };
        assert_eq!(ConfigRequester::decode(&requester.encode()), requester);
    }
}
