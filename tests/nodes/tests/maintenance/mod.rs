//! The care of stored data: retention, backups, the erasure of people, upgrades, and checkpoints in the database.

mod backup;
mod backup_gate;
mod checkpoint_in_database;
mod empty_start;
mod personal_data;
mod restored_on_servers;
mod retention;
mod tenants;
mod upgrade;
