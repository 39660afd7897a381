//! Tells how many bytes a node has allocated and not freed. Its resident memory also has what the allocator keeps.
//!
//! Under load, the heap rises by some 50 MB until a checkpoint frees its memtable, about once a second. The samples of
//! a soak would mostly miss that low point, so the node watches for it.

use std::alloc::System;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use cap::Cap;
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

const WATCH_INTERVAL: Duration = Duration::from_millis(5);

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

static LOWEST: AtomicUsize = AtomicUsize::new(usize::MAX);

/// Asks for the lowest size of the heap since the last such query.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "heap.bytes", reply = u64, level = Local)]
pub(crate) struct GetHeapBytes {}

pub(crate) struct Heap;

impl Heap {
    /// Watches the heap until the process ends.
    pub(crate) fn watch() -> Self {
        thread::spawn(|| {
            loop {
                LOWEST.fetch_min(ALLOCATOR.allocated(), Relaxed);
                thread::sleep(WATCH_INTERVAL);
            }
        });
        Self
    }
}

#[service]
impl Heap {
    async fn bytes(&self, _query: GetHeapBytes) -> Answer<u64> {
        Ok(LOWEST.swap(usize::MAX, Relaxed).min(ALLOCATOR.allocated()) as u64)
    }
}
