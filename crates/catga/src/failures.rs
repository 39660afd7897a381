//! The events by which a program reacts when background work has failed for good.
//!
//! Subscribe to them as to any event. They are recorded only while the program has such a subscriber. Work that one of
//! them has caused records no further one.

pub use catga_runtime::{DeliveryFailed, SendFailed, SendFailure};
