//! Catga's bridges to Kafka.
//!
//! [`Kafka`] has the options. Its [`KafkaTopic`] implements the ports of `catga-broker`. It uses no consumer groups and
//! no transactions, since the journal has the offsets. Programs use it through the feature `kafka` of the crate `catga`.

mod options;
mod partitioner;
mod publisher;
mod reader;
mod tls;
mod topic;

#[cfg(test)]
mod fuzz;

pub use options::Kafka;
pub use topic::KafkaTopic;
