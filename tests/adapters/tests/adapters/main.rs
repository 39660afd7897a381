//! Whole nodes with real databases and brokers, which each test starts for itself.

mod backends;
mod batched_calls;
mod bridges;
mod configuration;
mod mongo_read_model;
mod python_calls;
mod shared_tables;
