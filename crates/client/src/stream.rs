use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use catga_host::{BoxFuture, Connection};
use http_body_util::Full;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{self, Connected};
use hyper_util::rt::TokioIo;

type Opened = (SendRequest<Full<Bytes>>, BoxFuture<'static, ()>);

/// Begins HTTP/1.1 on a connection outside of any pool. Returns its sender, and a future that the caller must run.
pub fn handshake(connection: Connection) -> BoxFuture<'static, hyper::Result<Opened>> {
    // With the stream of the pool, hyper's client is compiled only once.
    let stream = Stream { connection: TokioIo::new(connection), is_to_proxy: false };
    Box::pin(async {
        let (sender, driver) = http1::handshake(stream).await?;
        // The pending request reports the same error.
        let driver: BoxFuture<'static, ()> = Box::pin(async { drop(driver.await) });
        Ok((sender, driver))
    })
}

/// A connection with the traits that the client of hyper needs.
pub(crate) struct Stream {
    pub(crate) connection: TokioIo<Connection>,
    /// True if it leads to a proxy, which needs the whole URL in each request.
    pub(crate) is_to_proxy: bool,
}

impl connect::Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_to_proxy)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_read(cx, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}
