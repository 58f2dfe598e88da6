//! The directory tree of the fault disk: the live tree, the durable tree, and the changes between them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};
use std::sync::Arc;

use crate::sync::Mutex;
use rustix::io::Errno;

use super::contents::Contents;
use super::rng::{Rng, mix};

pub(super) type Id = u64;
pub(super) type FileRef = Arc<Mutex<Contents>>;

const ROOT: Id = 0;

#[derive(Default)]
pub(super) struct Names {
    live: Tree,
    durable: Tree,
    pending: Vec<Change>,
    files: BTreeMap<Id, FileRef>,
    last_id: Id,
}

/// Directories by id. Every id that is not a file's belongs to a directory.
#[derive(Clone, Default)]
struct Tree(BTreeMap<Id, BTreeMap<String, Id>>);

/// Removes a name, adds a name, or (a rename) does both atomically.
struct Change {
    removed: Option<(Id, String)>,
    added: Option<(Id, String, Id)>,
}

impl Change {
    fn dirs(&self) -> impl Iterator<Item = Id> + '_ {
        self.removed.iter().map(|(dir, _)| *dir).chain(self.added.iter().map(|(dir, ..)| *dir))
    }

    fn crosses_directories(&self) -> bool {
        matches!((&self.removed, &self.added), (Some((from, _)), Some((to, ..))) if from != to)
    }
}

impl Tree {
    fn apply(&mut self, change: &Change) {
        let removed = change.removed.as_ref().map(|(dir, name)| self.dir(*dir).remove(name));
        if let (Some((dir, name, id)), true) = (&change.added, removed != Some(None)) {
            self.dir(*dir).insert(name.clone(), *id);
        }
    }

    fn dir(&mut self, id: Id) -> &mut BTreeMap<String, Id> {
        self.0.entry(id).or_default()
    }

    fn get(&self, dir: Id, name: &str) -> Option<Id> {
        self.0.get(&dir)?.get(name).copied()
    }

    /// Collects all ids that are reachable from `from`, itself included.
    fn reachable(&self, from: Id, into: &mut BTreeSet<Id>) {
        if into.insert(from) {
            self.0.get(&from).into_iter().flat_map(BTreeMap::values).for_each(|id| self.reachable(*id, into));
        }
    }
}

impl Names {
    /// The id of `path`.
    pub(super) fn find(&self, path: &Path) -> Result<Id, Errno> {
        parts(path)?.iter().try_fold(ROOT, |dir, name| {
            if self.files.contains_key(&dir) {
                return Err(Errno::NOTDIR);
            }
            self.live.get(dir, name).ok_or(Errno::NOENT)
        })
    }

    pub(super) fn file(&self, path: &Path) -> Result<FileRef, Errno> {
        let id = self.find(path)?;
        self.files.get(&id).cloned().ok_or(Errno::ISDIR)
    }

    pub(super) fn create_file(&mut self, path: &Path) -> Result<FileRef, Errno> {
        let (dir, name) = self.parent_and_name(path)?;
        let id = self.add(dir, name);
        let file = self.files.entry(id).or_default();
        file.lock().links = 1;
        Ok(file.clone())
    }

    /// Gives the file `from` the further name `to`.
    pub(super) fn link(&mut self, from: &Path, to: &Path) -> Result<(), Errno> {
        let id = self.find(from)?;
        let (dir, name) = self.parent_and_name(to)?;
        if self.live.get(dir, &name).is_some() {
            return Err(Errno::EXIST);
        }
        self.files.get(&id).ok_or(Errno::PERM)?.lock().links += 1;
        self.change(Change { removed: None, added: Some((dir, name, id)) });
        Ok(())
    }

    pub(super) fn create_dir(&mut self, path: &Path) -> Result<(), Errno> {
        let mut dir = ROOT;
        for name in parts(path)? {
            dir = match self.live.get(dir, &name) {
                Some(found) if self.files.contains_key(&found) => return Err(Errno::NOTDIR),
                Some(found) => found,
                None => self.add(dir, name),
            };
        }
        Ok(())
    }

    /// Names with file lengths, or `None` for directories.
    pub(super) fn list(&self, dir: &Path) -> Result<Vec<(String, Option<u64>)>, Errno> {
        let id = self.dir(dir)?;
        let len = |id: &Id| self.files.get(id).map(|file| file.lock().live.len() as u64);
        Ok(self.live.0.get(&id).into_iter().flatten().map(|(name, id)| (name.clone(), len(id))).collect())
    }

    /// Returns the replaced file, if any.
    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> Result<Option<FileRef>, Errno> {
        let id = self.find(from)?;
        let old = self.find(to).ok();
        let removed = self.parent_and_name(from)?;
        let (dir, name) = self.parent_and_name(to)?;
        match old {
            // POSIX: if both names are links to one file, both remain.
            Some(old) if old == id => return Ok(None),
            Some(old) => self.replaceable(id, old)?,
            None => {}
        }
        self.change(Change { removed: Some(removed), added: Some((dir, name, id)) });
        Ok(old.and_then(|old| self.files.get(&old).cloned()))
    }

    /// Removes the names one by one, the deepest first, and returns their files.
    pub(super) fn remove(&mut self, path: &Path) -> Result<Vec<FileRef>, Errno> {
        let id = self.find(path)?;
        let (dir, name) = self.parent_and_name(path)?;
        let mut files = Vec::new();
        self.empty(id, &mut files);
        self.change(Change { removed: Some((dir, name)), added: None });
        files.extend(self.files.get(&id).cloned());
        Ok(files)
    }

    /// Makes the names in `dir` durable. A rename to or from another directory also makes all earlier changes durable.
    pub(super) fn sync_dir(&mut self, dir: &Path) -> Result<(), Errno> {
        let id = self.dir(dir)?;
        let involved = |change: &Change| change.dirs().any(|dir| dir == id);
        let last_crossing =
            self.pending.iter().rposition(|change| change.crosses_directories() && involved(change));
        let mut left = Vec::new();
        let mut freed = false;
        for (time, change) in std::mem::take(&mut self.pending).into_iter().enumerate() {
            if last_crossing.is_some_and(|last_crossing| time <= last_crossing) || involved(&change) {
                self.durable.apply(&change);
                freed |= change.removed.is_some();
            } else {
                left.push(change);
            }
        }
        self.pending = left;
        if freed {
            self.remove_unreachable();
        }
        Ok(())
    }

    /// Makes all names and contents durable.
    pub(super) fn sync_all(&mut self) {
        std::mem::take(&mut self.pending).iter().for_each(|change| self.durable.apply(change));
        self.files.values().for_each(|file| file.lock().sync());
        self.remove_unreachable();
    }

    /// Simulates a failed fsync on Linux: some of the names in `dir` reach the medium. The others never will, although
    /// programs still see them.
    pub(super) fn fail_sync_dir(&mut self, dir: &Path, rng: &mut Rng) {
        let Ok(id) = self.dir(dir) else { return };
        let (lost, left) = std::mem::take(&mut self.pending)
            .into_iter()
            .partition::<Vec<_>, _>(|change| change.dirs().any(|dir| dir == id));
        self.pending = left;
        let kept = rng.below(lost.len() + 1);
        lost.iter().take(kept).for_each(|change| self.durable.apply(change));
    }

    /// Simulates a power failure. Either a journal preserved a prefix of all changes, or each directory a prefix of its
    /// own.
    pub(super) fn crash(&mut self, rng: &mut Rng) {
        let seed = rng.next_u64();
        let changes = self.pending.len();
        let journal = (rng.below(2) == 0).then(|| rng.below(changes + 1));
        let kept = |dir: Id| {
            let random = mix(seed ^ mix(dir));
            let own = [0, changes, (random >> 8) as usize % (changes + 1)][random as usize % 3];
            journal.unwrap_or(own)
        };
        for (time, change) in std::mem::take(&mut self.pending).iter().enumerate() {
            if change.dirs().all(|dir| time < kept(dir)) {
                self.durable.apply(change);
            }
        }
        self.live = self.durable.clone();
        self.remove_unreachable();
        for file in self.files.values() {
            let mut file = file.lock();
            file.crash(rng);
            file.links = 0;
        }
        let named = self.live.0.values().flat_map(BTreeMap::values).filter_map(|id| self.files.get(id));
        named.for_each(|file| file.lock().links += 1);
    }

    /// Total size of all files that have a name.
    pub(super) fn bytes(&self) -> u64 {
        self.files.values().map(|file| file.lock()).filter(|f| f.links > 0).map(|f| f.live.len() as u64).sum()
    }

    fn dir(&self, path: &Path) -> Result<Id, Errno> {
        let id = self.find(path)?;
        if self.files.contains_key(&id) { Err(Errno::NOTDIR) } else { Ok(id) }
    }

    /// The directory that contains `path`, which may be missing, and its name there.
    fn parent_and_name(&self, path: &Path) -> Result<(Id, String), Errno> {
        let name = parts(path)?.pop().ok_or(Errno::INVAL)?;
        Ok((self.dir(path.parent().ok_or(Errno::INVAL)?)?, name))
    }

    fn add(&mut self, dir: Id, name: String) -> Id {
        self.last_id += 1;
        self.change(Change { removed: None, added: Some((dir, name, self.last_id)) });
        self.last_id
    }

    fn change(&mut self, change: Change) {
        self.live.apply(&change);
        self.pending.push(change);
    }

    fn empty(&mut self, dir: Id, files: &mut Vec<FileRef>) {
        let children: Vec<_> = self.live.0.get(&dir).cloned().into_iter().flatten().collect();
        for (name, id) in children {
            self.empty(id, files);
            files.extend(self.files.get(&id).cloned());
            self.change(Change { removed: Some((dir, name)), added: None });
        }
    }

    fn replaceable(&self, new: Id, old: Id) -> Result<(), Errno> {
        match (self.files.contains_key(&new), self.files.contains_key(&old)) {
            (true, true) => Ok(()),
            (true, false) => Err(Errno::ISDIR),
            (false, true) => Err(Errno::NOTDIR),
            (false, false) if self.live.0.get(&old).is_none_or(BTreeMap::is_empty) => Ok(()),
            (false, false) => Err(Errno::NOTEMPTY),
        }
    }

    /// Removes files and directories that no name refers to, live or durable.
    fn remove_unreachable(&mut self) {
        let mut used = BTreeSet::new();
        self.live.reachable(ROOT, &mut used);
        let mut durable = BTreeSet::new();
        self.durable.reachable(ROOT, &mut durable);
        used.append(&mut durable);
        used.extend(self.pending.iter().flat_map(|change| change.added.iter().map(|(.., id)| *id)));
        used.extend(self.pending.iter().flat_map(Change::dirs));
        self.files.retain(|id, _| used.contains(id));
        self.live.0.retain(|id, _| used.contains(id));
        self.durable.0.retain(|id, _| used.contains(id));
    }
}

fn parts(path: &Path) -> Result<Vec<String>, Errno> {
    let name = |part: Component<'_>| match part {
        Component::Normal(name) => Some(name.to_str().map(str::to_owned).ok_or(Errno::ILSEQ)),
        Component::ParentDir => Some(Err(Errno::INVAL)),
        _ => None,
    };
    path.components().filter_map(name).collect()
}
