//! Subscribers of each node and of the cluster, with their dead letters and renames. Inboxes and outboxes are tested in
//! [`bridges`].

mod added_events;
mod bridges;
mod changed_events;
mod cluster_subscribers;
mod concurrency;
mod delivery;
mod follow_ups;
mod golden;
mod holds;
mod keys;
mod letters;
mod mirror;
mod node_handovers;
mod node_subscribers;
mod overflow;
mod renames;
mod retry_policies;
mod rollbacks;
mod several_events;
mod transactions;
mod unreadable_history;
mod wrapped_errors;
