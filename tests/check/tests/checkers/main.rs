//! Runs all checkers on histories of a correct service, and on the same histories with one anomaly,
//! which the right checker must report.

mod anomalies;
mod backups;
mod command_line;
mod reference_service;
mod search;
mod valid_histories;
