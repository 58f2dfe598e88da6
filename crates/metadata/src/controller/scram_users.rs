//! Changes of SCRAM users.

use super::draft::Draft;
use super::{ApiError, Command, Decision, Inputs, ItemResult};
use crate::MetadataImage;
use crate::change::{Change, ScramUser, ScramUserRemoved};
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
        Ok((draft.into_changes(), answers))
    }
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
