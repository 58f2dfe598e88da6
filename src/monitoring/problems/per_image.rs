//! Findings that depend only on the metadata, which an idle node need not search again.

use metadata::MetadataImage;

pub(super) struct PerImage<T> {
    last_entry: Option<u64>,
    found: Vec<T>,
}

impl<T> Default for PerImage<T> {
    fn default() -> PerImage<T> {
        PerImage { last_entry: None, found: vec![] }
    }
}

impl<T> PerImage<T> {
    /// Every call must pass the same `find`.
    pub fn get(&mut self, image: &MetadataImage, find: impl FnOnce(&MetadataImage) -> Vec<T>) -> &[T] {
        if self.last_entry != Some(image.last_entry) {
            (self.found, self.last_entry) = (find(image), Some(image.last_entry));
        }
        &self.found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_metadata_is_searched() {
        let (mut found, mut searches) = (PerImage::<u64>::default(), 0);
        for last_entry in [0, 0, 7, 7] {
            let find = |image: &MetadataImage| {
                searches += 1;
                vec![image.last_entry]
            };
            assert_eq!(found.get(&MetadataImage { last_entry, ..Default::default() }, find), [last_entry]);
        }
        assert_eq!(searches, 2);
    }
}
