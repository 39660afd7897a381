//! Compiles the `main.rs` of the tutorial, which needs the launcher.
//!
//! ```test_harness
//! include!(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/tutorial/code/main.rs"));
//! ```
