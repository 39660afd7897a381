//! Counts the `Personal` values that the program deserializes outside of any call.
//!
//! Such code belongs to no node, so a read counts for the nodes of its tokio runtime. That keeps parallel tests apart.
//! A read on any other thread counts for all nodes.

use std::collections::HashMap;
use std::sync::LazyLock;

use catga_core::Decryption;
use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};

/// By each runtime that has had a node; none stands for all other threads.
static READS: LazyLock<Mutex<HashMap<Option<Id>, u64>>> = LazyLock::new(Mutex::default);

/// Notes that a node starts in the current runtime.
pub(crate) fn count_here() {
    READS.lock().entry(runtime()).or_default();
    Decryption::count_unknown_reads(add, get);
}

fn runtime() -> Option<Id> {
    Handle::try_current().ok().map(|it| it.id())
}

fn add() {
    let mut reads = READS.lock();
    let own = runtime().filter(|it| reads.contains_key(&Some(*it)));
    *reads.entry(own).or_default() += 1;
}

fn get() -> u64 {
    let reads = READS.lock();
    match runtime().and_then(|it| reads.get(&Some(it))) {
        Some(own) => own + reads.get(&None).unwrap_or(&0),
        None => reads.values().sum(),
    }
}
