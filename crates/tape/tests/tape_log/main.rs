//! `TapeLog` on the simulated server and simulated machines. One seed determines a whole run.

mod cluster;
mod nodes;

mod appends;
mod conformance;
mod cuts;
mod cuts_during_starts;
mod data_dirs;
mod elections;
mod failpoints;
mod golden;
mod lost_behind_cuts;
mod lost_records;
mod peers;
mod random_faults;
mod reads;
mod restores;
mod starts;
