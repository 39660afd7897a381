//! Bootstrap, membership, backups, repairs and upgrades of clusters on simulated machines.

mod backup;
mod bootstrap;
mod certificate_rotation;
mod frozen_nodes;
mod full_disks;
mod history_repair;
mod index_repair;
mod membership;
mod quorum;
mod restored_disks;
mod shared_log_conformance;
mod slow_disks;
mod upgrade;
