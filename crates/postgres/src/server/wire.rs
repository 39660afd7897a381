#[cfg(test)]
mod fuzz;

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{self, Context, Poll};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use super::login::Login;
use super::unnamed::{Statements, write};
use crate::tls::Channel;

/// The most bytes of one read from the socket.
const CHUNK_BYTES: usize = 8 << 10;

/// The channel as the driver sees it. It watches the login. Afterwards it passes bytes on unchanged, unless a pooler
/// is in between.
pub(super) struct Wire {
    channel: Channel,
    facts: Arc<Facts>,
    login: Login,
    statements: Statements,
    /// From the server: the beginning of a message, and whole messages for the driver.
    received: BytesMut,
    for_driver: BytesMut,
    /// The same in the other direction.
    written: BytesMut,
    for_server: BytesMut,
}

/// What a [`Wire`] and the code that opens it tell each other.
#[derive(Debug, Default)]
pub(super) struct Facts {
    /// The process id and the secret with which a statement is cancelled.
    pub(super) key: OnceLock<Vec<u8>>,
    /// Set after the login, while no request is under way.
    pub(super) is_pooled: OnceLock<bool>,
}

/// Gives the driver the wire in place of a handshake, since it asks only streams of TLS for a binding.
pub(super) struct Established;

impl Wire {
    pub(super) fn new(channel: Channel, login: Login, facts: Arc<Facts>) -> Self {
        let (statements, received, for_driver, written, for_server) = Default::default();
        Self { channel, facts, login, statements, received, for_driver, written, for_server }
    }

    /// Moves what was received on to the driver, as far as it is complete.
    fn pass_on(&mut self, is_pooled: Option<bool>) -> io::Result<()> {
        if is_pooled == Some(false) {
            self.for_driver = std::mem::take(&mut self.received);
        }
        while let Some((tag, body)) = take_message(&mut self.received)? {
            match (is_pooled, tag) {
                (Some(_), _) => {
                    self.statements.response(tag, &body, &mut self.for_driver);
                    continue;
                }
                (None, b'R') => self.login.check(&body)?,
                (None, b'K') => drop(self.facts.key.set(body.to_vec())),
                (None, _) => {}
            }
            write(&mut self.for_driver, tag, &[&body]);
        }
        Ok(())
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.for_server.is_empty() {
            match task::ready!(Pin::new(&mut self.channel.socket).poll_write(cx, &self.for_server))?
            {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.for_server.advance(count),
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Takes the tag and the body of the first message, if it is complete.
fn take_message(bytes: &mut BytesMut) -> io::Result<Option<(u8, BytesMut)>> {
    let Some(&[tag, a, b, c, d]) = bytes.first_chunk() else { return Ok(None) };
    let length =
        usize::try_from(i32::from_be_bytes([a, b, c, d])).ok().filter(|length| *length >= 4);
    let length = length.ok_or_else(|| io::Error::other("a message has an invalid length"))?;
    Ok((bytes.len() > length).then(|| (tag, bytes.split_to(length + 1).split_off(5))))
}

impl AsyncRead for Wire {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.for_driver.is_empty() {
            let is_pooled = this.facts.is_pooled.get().copied();
            let socket = Pin::new(&mut this.channel.socket);
            if is_pooled == Some(false) && this.received.is_empty() {
                return socket.poll_read(cx, buf);
            }
            let mut chunk = [0; CHUNK_BYTES];
            let mut chunk = ReadBuf::new(&mut chunk);
            task::ready!(socket.poll_read(cx, &mut chunk))?;
            if chunk.filled().is_empty() {
                break;
            }
            this.received.extend_from_slice(chunk.filled());
            this.pass_on(is_pooled)?;
        }
        buf.put_slice(&this.for_driver.split_to(buf.remaining().min(this.for_driver.len())));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.facts.is_pooled.get() != Some(&true) {
            return Pin::new(&mut this.channel.socket).poll_write(cx, buf);
        }
        task::ready!(this.poll_send(cx))?;
        this.written.extend_from_slice(buf);
        while let Some((tag, body)) = take_message(&mut this.written)? {
            this.statements.request(tag, &body, &mut this.for_server);
        }
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        task::ready!(self.poll_send(cx))?;
        Pin::new(&mut self.channel.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        task::ready!(self.poll_send(cx))?;
        Pin::new(&mut self.channel.socket).poll_shutdown(cx)
    }
}

impl TlsStream for Wire {
    fn channel_binding(&self) -> ChannelBinding {
        let binding = self.channel.binding.clone();
        binding.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl TlsConnect<Wire> for Established {
    type Stream = Wire;
    type Error = Infallible;
    type Future = Ready<Result<Wire, Infallible>>;

    fn connect(self, wire: Wire) -> Self::Future {
        ready(Ok(wire))
    }
}
