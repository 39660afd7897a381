//! The network between simulated machines: connections like those of TCP, over paths that can be slow or
//! cut.
//!
//! [`VirtualHost::in_network`](crate::VirtualHost::in_network) attaches a machine to a [`SimNetwork`] under
//! a name. The network models these properties of TCP:
//!
//! - A connection has two directions, and delivers the bytes of each in order and completely. Written data
//!   arrives after a random latency, sometimes in two parts. Reads do not preserve the boundaries of
//!   writes.
//! - A direction buffers 256 KiB that the reader has not read. Then the writer waits for an
//!   acknowledgement, which has a latency too.
//! - A shutdown or a drop is delivered after all written data. A drop with unread bytes causes a reset, and
//!   so does data for a connection that no process has open any more.
//! - When a process ends, its connections are closed. When a machine loses power, its peers are not
//!   notified. Once it has power again, it answers retransmissions with a reset.
//! - A [cut](SimNetwork::cut) blocks one direction. The sender retransmits after the
//!   [heal](SimNetwork::heal), so data is delayed and never lost.
//! - Connecting takes a round trip. It is refused if no process listens, waits if there is no response, and
//!   is retried after a second if the backlog is full.
//!
//! It does not model packets, congestion and bandwidth; loss that TCP repairs within the latency;
//! keepalives and TCP's own timeouts, so that a connection to a machine without power stays silent for
//! ever; urgent data, lingering, and states after a close. A reset is delivered after the data that was
//! sent before it. Names are resolved at once, unless [`SimNetwork::set_name_service`] sets another
//! behaviour.
//!
//! The network uses the clock of tokio, which should be paused. Its timers have a resolution of one millisecond: data
//! that arrives within a millisecond is delivered at its end, in order.

mod connection;
mod counts;
mod machine;
mod names;
mod paths;
mod state;

mod interface;
mod listener;
mod sim_network;
mod stream;

pub use counts::Counts;
pub(crate) use interface::NetworkInterface;
pub use names::NameService;
pub use sim_network::SimNetwork;
