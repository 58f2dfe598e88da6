//! The groups that an identity provider gives a user, as `Group:` ACLs name them. They are never stored.

use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::hash::{BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The type of a group's principal.
pub const GROUP_PRINCIPAL: &str = "Group:";

/// A set of groups. Clones share it. Each member keeps its hash, so that comparing two sets reads no text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<String>", into = "Vec<String>")]
pub struct UserGroups(Option<Arc<HashSet<HashedGroup, BuildHasherDefault<KnownHash>>>>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct HashedGroup {
    hash: u64,
    principal: Arc<str>,
}

#[derive(Default)]
struct KnownHash(u64);

impl UserGroups {
    pub fn none() -> &'static UserGroups {
        static NONE: UserGroups = UserGroups(None);
        &NONE
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// In no particular order, each with [`GROUP_PRINCIPAL`].
    pub fn principals(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|all| all.iter()).map(|group| &*group.principal)
    }

    /// The principals in both sets. The time grows with the smaller one.
    pub fn shared_with<'a>(&'a self, other: &'a UserGroups) -> impl Iterator<Item = &'a str> {
        let shared = self.0.as_ref().zip(other.0.as_ref()).map(|(own, other)| own.intersection(other));
        shared.into_iter().flatten().map(|group| &*group.principal)
    }

    pub fn insert(&mut self, principal: &str) {
        Arc::make_mut(self.0.get_or_insert_default()).insert(HashedGroup::new(principal));
    }

    pub fn remove(&mut self, principal: &str) {
        self.0.take_if(|all| {
            Arc::make_mut(all).remove(&HashedGroup::new(principal));
            all.is_empty()
        });
    }
}

/// From the names of groups.
impl From<Vec<String>> for UserGroups {
    fn from(names: Vec<String>) -> UserGroups {
        let mut groups = UserGroups::default();
        names.iter().for_each(|name| groups.insert(&format!("{GROUP_PRINCIPAL}{name}")));
        groups
    }
}

/// The sorted names.
impl From<UserGroups> for Vec<String> {
    fn from(groups: UserGroups) -> Vec<String> {
        let names = groups.principals().filter_map(|principal| principal.strip_prefix(GROUP_PRINCIPAL));
        let mut names = Vec::from_iter(names.map(str::to_owned));
        names.sort();
        names
    }
}

impl HashedGroup {
    fn new(principal: &str) -> HashedGroup {
        let mut hasher = DefaultHasher::new();
        hasher.write(principal.as_bytes());
        HashedGroup { hash: hasher.finish(), principal: principal.into() }
    }
}

impl Hash for HashedGroup {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

impl Hasher for KnownHash {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.try_into().map_or(0, u64::from_ne_bytes);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(names: &str) -> UserGroups {
        Vec::from_iter(names.split_whitespace().map(str::to_owned)).into()
    }

    #[test]
    fn groups_are_compared_exactly() {
        let (own, other) = (groups("hr /shop Ops"), groups("shop ops hr *"));
        assert_eq!(Vec::from_iter(own.shared_with(&other)), ["Group:hr"]);
        assert_eq!(own.shared_with(UserGroups::none()).count(), 0);
    }

    #[test]
    fn groups_travel_as_sorted_names() {
        let mut own = groups("b a b");
        assert_eq!(serde_json::to_string(&own).unwrap(), r#"["a","b"]"#);
        ["Group:a", "Group:b"].iter().for_each(|principal| own.remove(principal));
        assert_eq!((&own, postcard::to_vec(&own).unwrap()), (UserGroups::none(), vec![0]));
    }
}
