//! The port of calls between applications.
//!
//! A [`CallTransport`] carries one request to one node of another application, and its response back. It knows no
//! messages, keys or journals. [`header`] describes the headers, and `docs/reference/calls.md` the bodies. The module
//! `conformance`, behind the feature of that name, tests an adapter against the contract.

#[cfg(feature = "conformance")]
pub mod conformance;
pub mod header;
mod memory;
mod message;
mod names;
mod port;
mod roster;

pub use memory::{CallFaults, MemoryCalls, MemoryTransport};
pub use message::{CallRequest, CallResponse, Headers};
pub use names::{check_application, check_message};
#[doc(hidden)]
pub use port::TRUST_ADVICE;
pub use port::{CallError, CallHandler, CallTransport, Serving};
#[doc(hidden)]
pub use roster::{PreparedCall, Roster};
