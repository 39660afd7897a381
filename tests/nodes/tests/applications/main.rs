//! Several applications on simulated machines: imports, exports, copied events, shards, and modules that move.

mod copies;
mod fixture;
mod golden;
mod hand_over;
mod shards;
mod slips;
mod split;
mod start;
mod two_journals;

// These folders are no programs, since each program compiles the generic code of a node again.
#[path = "../calls/mod.rs"]
mod calls;
#[path = "../outside/mod.rs"]
mod outside;
