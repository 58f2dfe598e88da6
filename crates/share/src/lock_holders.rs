//! The members that hold locks.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Arc;

/// Stands for a member in the ranges, and becomes free with the member's last lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberNumber(NonZeroU32);

impl MemberNumber {
    /// More than 64 members share bits. This costs time only when the session of one of them ends.
    pub fn bit(self) -> u64 {
        1 << (self.0.get() % u64::BITS)
    }

    fn index(self) -> usize {
        self.0.get() as usize - 1
    }
}

#[derive(Default)]
pub struct LockHolders {
    numbers: HashMap<Arc<str>, MemberNumber>,
    holders: Vec<LockHolder>,
    free: Vec<MemberNumber>,
    records: i64,
}

struct LockHolder {
    member: Arc<str>,
    is_lease: bool,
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
    pub fn find_or_add(&mut self, member: &str) -> MemberNumber {
        if let Some(number) = self.find(member) {
            return number;
        }
        let member: Arc<str> = member.into();
        let holder = LockHolder { member: member.clone(), is_lease: false, records: 0 };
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

    /// Like [`LockHolders::find_or_add`], for the holder of a lease.
    pub fn add_lease(&mut self, holder: &str) -> MemberNumber {
        let number = self.find_or_add(holder);
        self.holders[number.index()].is_lease = true;
        number
    }

    pub fn is_lease(&self, member: MemberNumber) -> bool {
        self.holders[member.index()].is_lease
    }

    pub fn lock(&mut self, member: MemberNumber, records: i64) {
        self.holders[member.index()].records += records;
        self.records += records;
    }

    pub fn unlock(&mut self, member: MemberNumber, records: i64) {
        let holder = &mut self.holders[member.index()];
        holder.records -= records;
        self.records -= records;
        if holder.records == 0 {
            self.numbers.remove(&holder.member);
            self.free.push(member);
        }
    }

    /// The locked records of all members.
    pub fn records(&self) -> i64 {
        self.records
    }
}
