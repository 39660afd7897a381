//! Arbitrary input from clients and peers, in portions of any size.

mod frames;
mod handshake;
mod inbound;
mod outbound;
mod portions;
mod reassembler;
mod upgrade;

use catga_fuzz::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
