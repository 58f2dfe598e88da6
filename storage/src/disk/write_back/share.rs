//! One writer's share of the disks that it uses.

use super::fair_queue::Account;
use super::{WriteBack, WritePriority};
use crate::sync::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};

/// Belongs to a connection, a followed partition or a background task, which charges its writes and then waits for its
/// next turn. Takes no lock and allocates nothing while the disks keep up.
#[derive(Debug, Default)]
pub struct DiskShare {
    may_be_waiting: AtomicBool,
    accounts: Mutex<Vec<(Arc<WriteBack>, WritePriority, Account)>>,
}

impl DiskShare {
    #[inline]
    pub fn charge(&self, disk: &Arc<WriteBack>, priority: WritePriority, bytes: usize) {
        if bytes > 0 && disk.is_rationed(priority) {
            self.charge_account(disk, priority, bytes);
        }
    }

    fn charge_account(&self, disk: &Arc<WriteBack>, priority: WritePriority, bytes: usize) {
        let mut accounts = self.accounts.lock();
        let known = accounts.iter().position(|it| Arc::ptr_eq(&it.0, disk) && it.1 == priority);
        let index = known.unwrap_or_else(|| {
            accounts.push((disk.clone(), priority, Account::default()));
            accounts.len() - 1
        });
        let mut turns = disk.turns.lock();
        if turns.queues[priority as usize].charge(&mut accounts[index].2, bytes as i64) {
            self.may_be_waiting.store(true, Relaxed);
            turns.report.waits[priority as usize] += 1;
            turns.scheduler.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Whether the writer has to wait for its turn. Cancels the wake-up of an earlier [`DiskShare::poll_turn`].
    #[inline]
    pub fn is_waiting(&self) -> bool {
        self.may_be_waiting.load(Relaxed) && self.poll_turn(&Context::from_waker(Waker::noop())).is_pending()
    }

    /// Ready when the writer may continue. That never happens on a disk that hangs.
    pub fn poll_turn(&self, cx: &Context<'_>) -> Poll<()> {
        let accounts = self.accounts.lock();
        let is_waiting = accounts.iter().any(|(disk, priority, account)| {
            disk.turns.lock().queues[*priority as usize].is_waiting(account, cx.waker())
        });
        self.may_be_waiting.store(is_waiting, Relaxed);
        if is_waiting { Poll::Pending } else { Poll::Ready(()) }
    }
}
