//! Sagas on simulated machines: their steps, waits, compensations and releases.

mod children;
mod cluster;
mod compensation;
mod costs;
mod events;
mod golden;
mod growth;
mod id_salts;
mod long_lives;
mod pauses;
mod random_functions;
mod releases;
mod retry_policy;
mod rules;
mod steps;
mod wrapped_errors;

// These folders are no programs, since each program compiles the generic code of a node again.
#[path = "../jobs/mod.rs"]
mod jobs;
#[path = "../maintenance/mod.rs"]
mod maintenance;
#[path = "../scheduler/mod.rs"]
mod scheduler;
