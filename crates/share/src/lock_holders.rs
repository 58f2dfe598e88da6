//! The members that hold locks, and the holders of leases.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Arc;

/// Marks the numbers of leases.
const LEASE: NonZeroU32 = NonZeroU32::new(1 << 31).unwrap();

/// Stands for a member in the ranges, and becomes free with the member's last lock. The holder of a lease has a hash of
/// its name instead, which is the same on every leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberNumber(NonZeroU32);

impl MemberNumber {
    /// The hash is FNV-1a. It is stored, so it must not change.
    pub(crate) fn of_lease(holder: &str) -> MemberNumber {
        let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        MemberNumber::from_stored(holder.bytes().fold(0x811c_9dc5, step))
    }

    pub fn from_stored(holder: u32) -> MemberNumber {
        MemberNumber(LEASE | holder)
    }

    pub fn stored(self) -> u32 {
        self.0.get()
    }

    pub(crate) fn is_lease(self) -> bool {
        self.0 >= LEASE
    }

    /// More than 63 members share bits. This costs time only when the session of one of them ends.
    pub fn bit(self) -> u64 {
        if self.is_lease() { 1 } else { 2 << (self.0.get() % (u64::BITS - 1)) }
    }

    fn index(self) -> usize {
        self.0.get() as usize - 1
    }
}

#[derive(Default)]
pub(crate) struct LockHolders {
    numbers: HashMap<Arc<str>, MemberNumber>,
    holders: Vec<LockHolder>,
    free: Vec<MemberNumber>,
    records: i64,
    leased: i64,
}

struct LockHolder {
    member: Arc<str>,
    records: i64,
}

impl LockHolders {
    /// `None` if the member has no locks.
    pub fn find(&self, member: &str) -> Option<MemberNumber> {
        self.numbers.get(member).copied()
    }

    pub fn name(&self, member: MemberNumber) -> &str {
        &self.holders[member.index()].member
    }

    /// For a member that is about to lock records.
    pub(crate) fn find_or_add(&mut self, member: &str) -> MemberNumber {
        if let Some(number) = self.find(member) {
            return number;
        }
        let member: Arc<str> = member.into();
        let holder = LockHolder { member: member.clone(), records: 0 };
        let number = if let Some(number) = self.free.pop() {
            self.holders[number.index()] = holder;
            number
        } else {
            self.holders.push(holder);
            MemberNumber(NonZeroU32::new(self.holders.len() as u32).expect("at least one holder"))
        };
        self.numbers.insert(member, number);
        number
    }

    pub fn lock(&mut self, member: MemberNumber, records: i64) {
        self.records += records;
        if member.is_lease() {
            self.leased += records;
        } else {
            self.holders[member.index()].records += records;
        }
    }

    pub fn unlock(&mut self, member: MemberNumber, records: i64) {
        self.lock(member, -records);
        if !member.is_lease() && self.holders[member.index()].records == 0 {
            self.numbers.remove(&self.holders[member.index()].member);
            self.free.push(member);
        }
    }

    /// The locked records of all members, and the leased ones.
    pub fn records(&self) -> i64 {
        self.records
    }

    pub fn leased(&self) -> i64 {
        self.leased
    }
}
