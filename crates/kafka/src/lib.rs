//! Catga's bridges to Kafka, on librdkafka.
//!
//! [`Kafka`] has the options. Its [`KafkaTopic`] implements the ports of `catga-broker`. The offsets that count are in
//! the journal, so an inbox joins no consumer group. Programs use it through the feature `kafka` of the crate `catga`.
//!
//! librdkafka blocks while it creates a client, asks a broker, or drops a client. So all that happens on threads of
//! this crate: an inbox has one that surveys its topic, one that fetches, and one that commits to its group.

mod login;
mod options;
mod properties;
mod tls;
mod topic;

mod client;
mod context;

mod publisher;

mod fetch_loop;
mod fetcher;
mod group;
mod proof;
mod reader;
mod start;
mod survey;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

pub use login::KafkaToken;
pub use options::Kafka;
pub use topic::KafkaTopic;
