//! Gives the leaders of topics with schema validation the ids of their subjects.

use super::SchemaRegistry;
use replication::partition::replica::{AcceptedSchemas, Replica};
use schema::registry::RegistryState;
use std::sync::{Arc, Weak};
use storage::schema_id::{RecordPart, SchemaId};

impl SchemaRegistry {
    pub(crate) async fn update_accepted(&self, replica: &Arc<Replica>) {
        self.validating.lock().insert(replica.id(), Arc::downgrade(replica));
        self.first_validation.notify_one();
        // Boxed, because other appends need no memory for it.
        let catching_up = Box::pin(self.catch_up());
        // After a failure, the known ids are accepted, and others cause a retriable error.
        let _ = catching_up.await;
        let replayed = self.replayed.read().await;
        if replayed.is_loaded {
            self.set_accepted(replica, &replayed.state);
        }
    }

    pub(super) fn validating_replicas(&self) -> Vec<Arc<Replica>> {
        let mut replicas = self.validating.lock();
        replicas.retain(|_, replica| replica.strong_count() > 0);
        replicas.values().filter_map(Weak::upgrade).collect()
    }

    pub(super) fn update_all_accepted(&self, state: &RegistryState) {
        self.validating_replicas().iter().for_each(|replica| self.set_accepted(replica, state));
    }

    fn set_accepted(&self, replica: &Replica, state: &RegistryState) {
        let ids = RecordPart::BOTH.map(|part| {
            let subject = part.subject(replica.topic());
            let mut ids = Vec::from_iter(
                state.ids_of(&subject).flat_map(|(id, guid)| [SchemaId::Number(id), SchemaId::Guid(guid)]),
            );
            ids.sort_unstable();
            ids
        });
        replica.schemas().accept(AcceptedSchemas { ids, as_of: self.status.lock().as_of });
    }
}
