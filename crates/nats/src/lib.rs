//! Catga over NATS: the log in JetStream, requests between nodes, and bridges.
