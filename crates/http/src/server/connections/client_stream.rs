use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use catga_host::{BoxFuture, Connection, Host};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::request_phase::RequestPhase;

/// How long a closed connection still reads what the client sends.
const LINGER: Duration = Duration::from_secs(2);

/// A connection to a client, with a write timeout and a lingering close.
///
/// A write fails when the client has read nothing for the length of the timeout; reads have other limits.
/// If the client may still be sending when the connection closes, the stream shuts down its side and reads
/// on for a while (RFC 9112, section 9.6): a close with unread bytes would reset the connection, and the
/// client might lose the response.
pub(crate) struct ClientStream {
    connection: Connection,
    /// The first byte, if it was read to detect TLS.
    first_byte: Option<u8>,
    host: Arc<dyn Host>,
    phase: Arc<RequestPhase>,
    write_timeout: Duration,
    /// Runs while a write is blocked.
    write_timer: Option<BoxFuture<'static, ()>>,
    /// Runs after the shutdown, while the client may still be sending.
    linger_timer: Option<BoxFuture<'static, ()>>,
}

impl ClientStream {
    pub(crate) fn new(
        connection: Connection,
        first_byte: Option<u8>,
        host: Arc<dyn Host>,
        phase: Arc<RequestPhase>,
        write_timeout: Duration,
    ) -> Self {
        Self {
            connection,
            first_byte,
            host,
            phase,
            write_timeout,
            write_timer: None,
            linger_timer: None,
        }
    }

    pub(crate) fn into_inner(self) -> Connection {
        self.connection
    }

    /// Polls a write, and fails when it has made no progress for the length of the timeout.
    fn poll_write_with_timeout<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut Connection>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Poll::Ready(done) = poll(Pin::new(&mut self.connection), cx) {
            self.write_timer = None;
            return Poll::Ready(done);
        }
        let (host, timeout) = (&self.host, self.write_timeout);
        let timer = self.write_timer.get_or_insert_with(|| host.sleep(timeout));
        ready!(timer.as_mut().poll(cx));
        let why = format!("the client has read nothing of its response for {timeout:?}");
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)))
    }

    /// Discards what the client sends until it closes its side or [`LINGER`] has passed.
    fn poll_linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(timer) = &mut self.linger_timer else { return Poll::Ready(()) };
        if timer.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        let mut bytes = [0; 8192];
        loop {
            let mut buf = ReadBuf::new(&mut bytes);
            match ready!(Pin::new(&mut self.connection).poll_read(cx, &mut buf)) {
                Ok(()) if !buf.filled().is_empty() => {}
                _ => return Poll::Ready(()),
            }
        }
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = match self.first_byte.take_if(|_| buf.remaining() > 0) {
            Some(byte) => {
                buf.put_slice(&[byte]);
                Poll::Ready(Ok(()))
            }
            None => Pin::new(&mut self.connection).poll_read(cx, buf),
        };
        if buf.filled().len() > before {
            self.phase.receive();
        }
        read
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_with_timeout(cx, |connection, cx| connection.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_with_timeout(cx, |connection, cx| connection.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_write_with_timeout(cx, |connection, cx| connection.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.linger_timer.is_none() {
            ready!(
                self.poll_write_with_timeout(cx, |connection, cx| connection.poll_shutdown(cx))
            )?;
            if self.phase.may_be_sending() {
                self.linger_timer = Some(self.host.sleep(LINGER));
            }
        }
        self.poll_linger(cx).map(Ok)
    }
}
