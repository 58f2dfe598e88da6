//! The pledge of a node without metadata: it joins only the cluster that one given controller forms.
//!
//! A controller forms a cluster after all its voters have answered that they are empty. By then one of them may have
//! formed or joined another cluster. So each voter first grants a pledge, which outlasts a restart.
//!
//! ```text
//!   first controller ──► all voters are empty ──► each in turn grants its pledge ──► the cluster is formed
//!   pledged voter ─────► grants no other pledge, forms no cluster and joins no other one, until that log reaches it
//! ```

use crate::member_address::MemberAddress;
use crate::message::{PledgeRequest, PledgeResponse};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::disk::{Disk, Open, replace_file};
use storage::sync::Mutex;

/// In the directory of the metadata log. Holds the member id and the address of the founder.
const FILE: &str = "promised";

/// This node's pledge. Clones share it.
#[derive(Clone)]
pub struct Pledge(Arc<Shared>);

struct Shared {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Member id and address of the controller that has the pledge.
    founder: Option<(u64, String)>,
    /// This node forms or joins a cluster, and grants no pledge meanwhile.
    is_reserved: bool,
}

impl fmt::Debug for Pledge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pledge").field(&self.0.state.lock().founder).finish()
    }
}

impl Pledge {
    /// Reads the pledge that was granted before a restart.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<Pledge> {
        let path = dir.join(FILE);
        let founder = read(&*disk, &path)?;
        let state = Mutex::new(State { founder, is_reserved: false });
        Ok(Pledge(Arc::new(Shared { disk, path, state })))
    }

    /// Grants the pledge to the first controller that asks, and refuses all others. Blocks on the
    /// disk, but a node without a log has no other work.
    pub fn grant(&self, request: PledgeRequest, is_empty: impl FnOnce() -> bool) -> PledgeResponse {
        let mut state = self.0.state.lock();
        if state.is_reserved || !is_empty() || MemberAddress::parse(&request.address).is_none() {
            return PledgeResponse::No;
        }
        if let Some((member, address)) = &state.founder {
            return if *member == request.from {
                PledgeResponse::Yes
            } else {
                PledgeResponse::To(address.clone())
            };
        }
        let line = format!("{} {}", request.from, request.address);
        if let Err(error) = replace_file(&*self.0.disk, &self.0.path, line.as_bytes()) {
            tracing::warn!(%error, "cannot join a new cluster: failed to write drave-metadata/promised");
            return PledgeResponse::No;
        }
        state.founder = Some((request.from, request.address));
        PledgeResponse::Yes
    }

    /// Grants no pledge from now on, because this node forms or joins a cluster itself. Fails with the founder's
    /// address if the pledge is granted already and the founder is not a member of that cluster.
    pub fn reserve(&self, is_member: impl FnOnce(u64) -> bool) -> Result<(), String> {
        let mut state = self.0.state.lock();
        match &state.founder {
            Some((member, address)) if !is_member(*member) => Err(address.clone()),
            _ => {
                state.is_reserved = true;
                Ok(())
            }
        }
    }

    /// Ends [`Pledge::reserve`], after this node failed to form a cluster.
    pub fn release(&self) {
        self.0.state.lock().is_reserved = false;
    }
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<(u64, String)>> {
    let file = match disk.open(path, Open::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut text = vec![0; file.len()? as usize];
    file.read_exact_at(&mut text, 0)?;
    let text = String::from_utf8_lossy(&text);
    let founder = text.split_once(' ').and_then(|(member, at)| Some((member.parse().ok()?, at.to_owned())));
    let malformed = || io::Error::other(format!("{}: {text:?} does not identify a node", path.display()));
    founder.map(Some).ok_or_else(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::disk::fault::FaultDisk;

    fn request(from: u64) -> PledgeRequest {
        PledgeRequest { to: 9, from, address: format!("{from}@h:{from}") }
    }

    #[test]
    fn a_pledge_outlasts_restarts_and_is_granted_once() {
        let disk = FaultDisk::new(1);
        disk.create_dir(Path::new("/meta")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let open = || Pledge::open(Arc::new(disk.clone()), Path::new("/meta")).unwrap();
        assert_eq!(open().grant(request(1), || false), PledgeResponse::No, "it has a log");
        let pledge = open();
        pledge.reserve(|_| false).unwrap();
        assert_eq!(pledge.grant(request(1), || true), PledgeResponse::No, "it forms a cluster itself");
        pledge.release();
        assert_eq!(pledge.grant(request(1), || true), PledgeResponse::Yes);
        disk.crash();
        assert_eq!(open().grant(request(2), || true), PledgeResponse::To("1@h:1".into()));
        assert_eq!(open().grant(request(1), || true), PledgeResponse::Yes);
        assert_eq!(open().reserve(|_| false), Err("1@h:1".into()));
        assert_eq!(open().reserve(|member| member == 1), Ok(()), "it joins the founder's cluster");
    }
}
