//! The open replicas of one topic. A request looks up the topic once, and then indexes its partitions.

use super::replica::Replica;
use std::sync::Arc;

/// Snapshots of the table share the chunks that have not changed.
const CHUNK_LEN: usize = 32;

type Chunk = Vec<Option<Arc<Replica>>>;

#[derive(Clone, Debug, Default)]
pub struct TopicReplicas(Vec<Arc<Chunk>>);

impl TopicReplicas {
    pub fn get(&self, partition: i32) -> Option<&Arc<Replica>> {
        let index = usize::try_from(partition).ok()?;
        self.0.get(index / CHUNK_LEN)?.get(index % CHUNK_LEN)?.as_ref()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.0.iter().flat_map(|chunk| chunk.iter().flatten())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|chunk| chunk.is_empty())
    }

    pub(super) fn set(&mut self, partition: i32, replica: Option<Arc<Replica>>) {
        let Ok(index) = usize::try_from(partition) else { return };
        let chunk = Arc::make_mut(grown_to(&mut self.0, index / CHUNK_LEN));
        *grown_to(chunk, index % CHUNK_LEN) = replica;
        while chunk.pop_if(|last| last.is_none()).is_some() {}
    }
}

fn grown_to<T: Default>(list: &mut Vec<T>, index: usize) -> &mut T {
    list.resize_with(list.len().max(index + 1), T::default);
    &mut list[index]
}
