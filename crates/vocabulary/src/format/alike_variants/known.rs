//! Remembers what the search has found in each type, so that each new event can be checked.
//!
//! Rust has no static for each type parameter, so a type is identified by the address of its search function. Types
//! share an address only if their searches are the same code.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::AlikeVariants;

type SearchOfType = fn() -> Option<AlikeVariants>;

/// A prime, since functions are aligned.
const SLOTS: usize = 1021;

/// The result of each search that has run.
static FOUND: Mutex<BTreeMap<usize, Option<AlikeVariants>>> = Mutex::new(BTreeMap::new());

/// Caches the searches that have found nothing, so that their types take no lock.
static CLEAN: [AtomicUsize; SLOTS] = [const { AtomicUsize::new(0) }; SLOTS];

impl AlikeVariants {
    /// As [`of`](Self::of), but searches `T` only at its first use in this process.
    #[inline]
    pub(crate) fn known_of<T: DeserializeOwned>() -> Option<Self> {
        let search: SearchOfType = Self::of::<T>;
        let address = search as usize;
        if CLEAN[address % SLOTS].load(Ordering::Relaxed) == address {
            return None;
        }
        look_up(search)
    }
}

#[cold]
fn look_up(search: SearchOfType) -> Option<AlikeVariants> {
    let address = search as usize;
    let known = FOUND.lock().get(&address).cloned();
    // The search runs the program's code, so it must not hold the lock.
    let found = known.unwrap_or_else(search);
    FOUND.lock().insert(address, found.clone());
    if found.is_none() {
        CLEAN[address % SLOTS].store(address, Ordering::Relaxed);
    }
    found
}
