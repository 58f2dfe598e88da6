//! Changes of SCRAM users.

use super::draft::Draft;
use super::{ApiError, Command, Decision, Inputs, ItemResult};
use crate::MetadataImage;
use crate::change::{Change, DelegationTokenRemoved, ScramUser, ScramUserRemoved};
use common::types::ErrorCode;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterScramUsers {
    pub changes: Vec<ScramUserChange>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ScramUserChange {
    Set(ScramUser),
    Remove(ScramUserRemoved),
}

impl Command for AlterScramUsers {
    /// A result for each change, in order.
    type Answer = Vec<ItemResult<()>>;

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut draft = Draft::new(image);
        let answers = self.changes.iter().map(|change| apply(change, &mut draft)).collect();
        draft.add(orphaned_tokens(image, draft.image()));
        Ok((draft.into_changes(), answers))
    }
}

/// Removes the delegation tokens of deleted users, who could go on logging in with them.
fn orphaned_tokens(before: &MetadataImage, after: &MetadataImage) -> Vec<Change> {
    let was_deleted = |name: &str| before.users.of(name).is_some() && after.users.of(name).is_none();
    let orphaned =
        after.tokens.iter().filter(|token| token.owner.strip_prefix("User:").is_some_and(was_deleted));
    orphaned
        .map(|token| Change::DelegationTokenRemoved(DelegationTokenRemoved { id: token.id.clone() }))
        .collect()
}

fn apply(change: &ScramUserChange, draft: &mut Draft) -> ItemResult<()> {
    match change {
        ScramUserChange::Set(user) => {
            draft.add(vec![Change::ScramUserSet(user.clone())]);
            Ok(())
        }
        ScramUserChange::Remove(user) if draft.image().users.credential(&user.name, user.hash).is_some() => {
            draft.add(vec![Change::ScramUserRemoved(user.clone())]);
            Ok(())
        }
        ScramUserChange::Remove(_) => {
            let why = "Attempt to delete a user credential that does not exist";
            Err(ApiError::new(ErrorCode::ResourceNotFound, why))
        }
    }
}
