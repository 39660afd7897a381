//! How nodes work together on simulated machines: Raft, membership, failing disks, and backends on servers.

mod backends;
mod bootstrap;
mod certificate_rotation;
mod checkpoints;
mod distant_members;
mod enrolment;
mod failing_files;
mod frozen_nodes;
mod full_disks;
mod fuzz;
mod history_repair;
mod history_scrub;
mod index_repair;
mod leadership_changes;
mod log_trim;
mod membership;
mod quorum;
mod reads;
mod restored_disks;
mod shared_log_conformance;
mod slow_disks;
mod stalled_leader;

// These folders are no programs, since each program compiles the generic code of a node again.
#[path = "../base/mod.rs"]
mod base;
#[path = "../history/mod.rs"]
mod history;
#[path = "../leases/mod.rs"]
mod leases;
