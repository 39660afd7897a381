//! Counts *unknown reads*: the `Personal` values that the program deserializes outside of any call, such as from a
//! WebSocket. A client could pass in any person's encrypted data that way, so the HTTP server raises a finding when the
//! count grows.
//!
//! Such a read cannot be traced to one node. So it counts for all nodes that were started in the current tokio runtime,
//! which keeps parallel tests apart. A read outside of such a runtime counts for all nodes of the process.

use std::collections::HashMap;
use std::sync::LazyLock;

use catga_core::Decryption;
use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};

/// The number of reads in each tokio runtime in which a node has started. The key `None` stands for all other threads.
static READS: LazyLock<Mutex<HashMap<Option<Id>, u64>>> = LazyLock::new(Mutex::default);

/// Gives the current runtime a count of its own, and installs the counter. Each node calls this when it starts.
pub(crate) fn count_in_current_runtime() {
    READS.lock().entry(current_runtime()).or_default();
    Decryption::count_unknown_reads(count_read, reads_so_far);
}

fn current_runtime() -> Option<Id> {
    Handle::try_current().ok().map(|handle| handle.id())
}

/// Counts one read for the current runtime if a node has started in it, or else for "all other threads".
fn count_read() {
    let mut reads = READS.lock();
    let runtime = current_runtime().filter(|id| reads.contains_key(&Some(*id)));
    *reads.entry(runtime).or_default() += 1;
}

/// The reads that count for the nodes of the current runtime. If no node has started in the current runtime, or there
/// is no runtime, returns all reads of the process.
fn reads_so_far() -> u64 {
    let reads = READS.lock();
    match current_runtime().and_then(|id| reads.get(&Some(id))) {
        Some(in_runtime) => in_runtime + reads.get(&None).unwrap_or(&0),
        None => reads.values().sum(),
    }
}
