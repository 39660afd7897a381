//! Middleware around handlers and subscribers, such as authorization or metrics. [`Layer`] has an example.

pub use catga_vocabulary::{Call, Class, Layer, Settled};
