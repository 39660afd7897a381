//! Outboxes and inboxes: on simulated machines with a broker in memory, and with real brokers that are killed.

mod failover;
mod golden;
mod identity;
mod inbox;
mod ledger;
mod outbox;
mod privacy;
mod real_logs;
mod stops;

mod kafka;
mod nats;
mod nats_faults;
mod rabbitmq;
mod relay;
