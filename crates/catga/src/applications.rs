//! Calls between applications that are deployed on their own, each with its journal.
//!
//! One application declares an [`Export`], and another one an [`Import`]. Their transport is `NatsCalls`, `HttpCalls`,
//! or [`MemoryCalls`] in tests. `docs/guide/microservices.md` shows how to use them.

mod nats_by_variables;

#[doc(hidden)]
pub use catga_calls::TRUST_ADVICE;
pub use catga_calls::{CallFaults, MemoryCalls, MemoryTransport};
#[cfg(feature = "http")]
pub use catga_http::HttpCalls;
#[cfg(feature = "nats")]
pub use catga_nats_adapter::{NatsCalls, NatsOptions};
pub use catga_runtime::{
    Export, Exports, HandedOver, Import, ImportHandle, Lost, LostBy, LostJob, LostStep, NoMessages,
    ShardAnswers, Sharded, Shards,
};
pub use catga_runtime::{LeftBehind, ShardExport, ShardPage};

#[doc(hidden)]
pub use self::nats_by_variables::nats_by_variables;

/// The port for other transports.
pub mod transport {
    pub use catga_calls::{
        CallError, CallHandler, CallRequest, CallResponse, CallTransport, Headers, Serving, header,
    };
}
