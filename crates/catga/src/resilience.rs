//! Retries, circuit breakers and rate limits for the calls of an [`Outside`](crate::Outside) system.

pub use catga_runtime::{Breaker, Rate, Retry};
