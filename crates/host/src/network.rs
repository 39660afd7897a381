use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::BoxFuture;

/// A bidirectional stream of bytes.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Duplex for T {}

/// Accepts the connections of a [`Listener`].
pub trait Accept: Send + Sync + 'static {
    /// The next connection and the address of its peer.
    ///
    /// # Cancel safety
    /// Dropping the future loses no connection.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>>;

    /// The local address with the actual port.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// Listens on an address.
pub struct Listener(Box<dyn Accept>);

impl Listener {
    /// Wraps a host's implementation of a listener.
    pub fn new(accept: impl Accept) -> Self {
        Self(Box::new(accept))
    }

    /// The next connection and the address of its peer.
    ///
    /// # Errors
    /// Those of the operating system, such as a lack of file descriptors; a later call may succeed.
    ///
    /// # Cancel safety
    /// Dropping the future loses no connection.
    pub async fn accept(&self) -> io::Result<(Connection, SocketAddr)> {
        self.0.accept().await
    }

    /// The local address with the actual port.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").field("local_addr", &self.local_addr().ok()).finish()
    }
}

/// A connection, accepted by a [`Listener`] or made by [`Host::connect`](crate::Host::connect).
pub struct Connection(Stream);

enum Stream {
    Tcp(TcpStream),
    Other(Box<dyn Duplex>),
}

impl Connection {
    /// Wraps a host's stream.
    pub fn new(stream: impl Duplex) -> Self {
        Self(Stream::Other(Box::new(stream)))
    }

    /// Wraps a TCP stream.
    pub(crate) fn tcp(stream: TcpStream) -> Self {
        Self(Stream::Tcp(stream))
    }

    /// Registers the connection with the current runtime, so that wake-ups do not go through the
    /// runtime that accepted it. The connection of a simulation stays as it is.
    ///
    /// # Errors
    /// Those of the operating system, such as a lack of memory; the connection is then closed.
    pub fn here(self) -> io::Result<Self> {
        match self.0 {
            Stream::Tcp(stream) => Ok(Self::tcp(TcpStream::from_std(stream.into_std()?)?)),
            other => Ok(Self(other)),
        }
    }

    /// The socket, to set its options. None in a simulation, and behind TLS.
    pub fn as_tcp(&self) -> Option<&TcpStream> {
        match &self.0 {
            Stream::Tcp(stream) => Some(stream),
            Stream::Other(_) => None,
        }
    }

    fn stream(self: Pin<&mut Self>) -> Pin<&mut dyn Duplex> {
        match &mut self.get_mut().0 {
            Stream::Tcp(stream) => Pin::new(stream),
            Stream::Other(stream) => Pin::new(&mut **stream),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream().poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.0 {
            Stream::Tcp(stream) => stream.is_write_vectored(),
            Stream::Other(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(cx)
    }
}

crate::debug_fields!(Connection { .. });
