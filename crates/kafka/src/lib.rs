//! Catga's bridges to Kafka.
