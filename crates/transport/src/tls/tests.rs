//! TLS over in-memory streams, with certificates that the tests generate.

mod authority;
mod clients;
mod files;
mod handshake;
mod rotation;
