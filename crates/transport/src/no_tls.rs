//! Replaces the `tls` module in builds without that feature. Its types have no values.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use catga_host::Connection;

use crate::handshake::HandshakeError;

#[derive(Debug)]
pub(crate) enum Credentials {}

#[derive(Debug)]
pub(crate) enum CertificateNames {}

pub(crate) enum KeyChanges {}

impl Credentials {
    pub(crate) async fn reload_periodically(self: std::sync::Arc<Self>) {
        match *self {}
    }

    pub(crate) fn link_age_max(&self) -> Duration {
        match *self {}
    }

    pub(crate) fn key_changes(&self) -> KeyChanges {
        match *self {}
    }

    pub(crate) async fn dial(
        &self,
        _: Connection,
        _: &BytesMut,
    ) -> Result<(Connection, CertificateNames), HandshakeError> {
        match *self {}
    }

    pub(crate) async fn accept(
        &self,
        _: Connection,
    ) -> Result<(Connection, CertificateNames), HandshakeError> {
        match *self {}
    }
}

impl CertificateNames {
    pub(crate) fn verify(&self, _: &str, _: &str) -> Result<(), String> {
        match *self {}
    }
}

impl KeyChanges {
    pub(crate) async fn next(&mut self) {
        match *self {}
    }
}

pub(crate) fn describe_error(_: &io::Error) -> Option<String> {
    None
}
