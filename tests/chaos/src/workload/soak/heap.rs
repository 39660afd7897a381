//! Tells how many bytes a node has allocated and not freed. Its resident memory also has what the allocator keeps.

use std::alloc::System;

use cap::Cap;
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "heap.bytes", reply = u64)]
pub(crate) struct GetHeapBytes {}

pub(crate) struct Heap;

#[service]
impl Heap {
    async fn bytes(&self, _query: GetHeapBytes) -> Answer<u64> {
        Ok(ALLOCATOR.allocated() as u64)
    }
}
