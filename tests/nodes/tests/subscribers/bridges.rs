//! Outboxes and inboxes on simulated machines, with a broker in memory.

mod delivery_limit;
mod failover;
mod golden;
mod identity;
mod inbox;
mod outbox;
mod privacy;
mod real_logs;
mod rejections;
mod releases;
mod renames;
mod repeated_messages;
mod stops;
mod tenants;
mod unacknowledged;
mod wrong_brokers;
