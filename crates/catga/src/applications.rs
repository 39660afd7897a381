//! Calls between applications that are deployed on their own, each with its journal.
//!
//! One application declares an [`Export`], and another one an [`Import`]. Their transport is `NatsCalls`, `HttpCalls`,
//! or [`MemoryCalls`] in tests. `docs/guide/microservices.md` shows how to use them.

pub use catga_calls::{CallFaults, MemoryCalls, MemoryTransport};
pub use catga_runtime::{Export, Exports, Import, ImportHandle, Lost, LostStep, NoMessages};

/// The port for other transports.
pub mod transport {
    pub use catga_calls::{
        CallError, CallHandler, CallRequest, CallResponse, CallTransport, Headers, Serving, header,
    };
}
