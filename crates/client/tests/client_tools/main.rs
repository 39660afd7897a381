//! The client with the server of OpenSSL, and with Tinyproxy.

#[path = "../../src/tests/fixture.rs"]
mod fixture;
mod with_openssl;
mod with_tinyproxy;

// The fixture expects them at the root of the crate, as in the library.
use catga_client::{Client, Connector, Error, Proxies};
