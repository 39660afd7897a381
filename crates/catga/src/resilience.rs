//! Retries, circuit breakers and rate limits for the calls of another system. [`Outside`] has an example.

pub use catga_runtime::{Breaker, Outside, OutsideError, Rate, Retry};
