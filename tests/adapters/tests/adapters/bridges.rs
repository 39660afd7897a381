//! Outboxes and inboxes with brokers that are killed.

mod cloud_events;
mod kafka;
mod nats;
mod nats_faults;
mod own_database;
mod rabbitmq;
mod relay;

use catga_tests::ledger;
