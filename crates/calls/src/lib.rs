//! The port of calls between applications.
//!
//! A [`CallTransport`] carries one request to one node of another application, and its response back. It knows no
//! messages, keys or journals. The module `conformance`, behind the feature of that name, tests an adapter against the
//! contract.
//!
//! # The wire format
//! On NATS a request has the subject `catga-call.CALLEE.CALLER.NAME`, and over HTTP it is `POST /catga/call/NAME`.
//! `NAME` names a command or a query. The query `catga.contract` lists the exported messages and events. [`header`]
//! describes the headers, and `tests/adapters/tests/adapters/python_calls/client.py` makes calls from Python.
//!
//! The body is the message as JSON. An unknown field is an error, and an empty body has no fields. A reply has the
//! status 200, and the content type of its request. Any other answer is a problem document, whose `value` holds the
//! JSON of a rejection. On NATS, the header `Catga-Status` has the status.
//!
//! An `Idempotency-Key` makes the retry of a command safe. All users of the calling application share its keys, so put
//! the user into the key.
//!
//! A request records nothing if its caller is unknown (`denied`), its message is not exported (`no-handler`), or a
//! header or its body is malformed (`invalid-message`).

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
