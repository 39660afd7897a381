//! Remembers which types a node has dealt with, so that a command finds that out by one load and without a lock.

use std::any::TypeId;
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};

const SLOTS: usize = 1024;

/// A set of hashes that forgets one when another takes its slot. So the work that it saves must be safe to repeat.
pub(super) struct Seen(Box<[AtomicU64; SLOTS]>);

impl Default for Seen {
    fn default() -> Self {
        Self(Box::new([const { AtomicU64::new(0) }; SLOTS]))
    }
}

impl Seen {
    #[inline]
    pub(super) fn has(&self, hash: u64) -> bool {
        self.slot(hash).load(Ordering::Acquire) == hash
    }

    pub(super) fn add(&self, hash: u64) {
        self.slot(hash).store(hash, Ordering::Release);
    }

    #[inline]
    fn slot(&self, hash: u64) -> &AtomicU64 {
        &self.0[(hash >> 32) as usize % SLOTS]
    }
}

#[inline]
pub(super) fn hash_of_type(id: TypeId) -> u64 {
    let mut hasher = Mixer(0);
    id.hash(&mut hasher);
    hasher.0
}

/// Hashes the address of `name` instead of its text.
#[inline]
pub(super) fn hash_of_static(name: &'static str) -> u64 {
    let mut hasher = Mixer(0);
    hasher.write_u64(name.as_ptr().addr() as u64 ^ ((name.len() as u64) << 48));
    hasher.0
}

struct Mixer(u64);

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    #[inline]
    fn write_u64(&mut self, value: u64) {
        self.0 = (self.0 ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
