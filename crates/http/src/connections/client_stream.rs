use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use catga_host::{BoxFuture, Connection, Host};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::frame_scanner::FrameScanner;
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
    /// The bytes that were read to detect the version of HTTP.
    start: Vec<u8>,
    /// Set for HTTP/2.
    heads: Option<Box<Heads>>,
    host: Arc<dyn Host>,
    phase: Arc<RequestPhase>,
    write_timeout: Duration,
    /// Runs while a write is blocked.
    write_timer: Option<BoxFuture<'static, ()>>,
    /// Runs after the shutdown, while the client may still be sending.
    linger_timer: Option<BoxFuture<'static, ()>>,
}

/// Limits the time in which each head of HTTP/2 must arrive.
struct Heads {
    frames: FrameScanner,
    timeout: Duration,
    /// The number of the incomplete head, and its timer.
    timer: Option<(u64, BoxFuture<'static, ()>)>,
}

impl Heads {
    fn check(&mut self, read: &[u8], host: &dyn Host, cx: &mut Context<'_>) -> io::Result<()> {
        self.frames.scan(read);
        let open = self.frames.open_head();
        if open != self.timer.as_ref().map(|(number, _)| *number) {
            self.timer = open.map(|number| (number, host.sleep(self.timeout)));
        }
        if self.timer.as_mut().is_some_and(|(_, timer)| timer.as_mut().poll(cx).is_ready()) {
            self.timer = None;
            let why = format!("the head of a request did not arrive within {:?}", self.timeout);
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        Ok(())
    }
}

impl ClientStream {
    pub(crate) fn new(
        connection: Connection,
        start: Vec<u8>,
        host: Arc<dyn Host>,
        phase: Arc<RequestPhase>,
        write_timeout: Duration,
    ) -> Self {
        Self {
            connection,
            start,
            heads: None,
            host,
            phase,
            write_timeout,
            write_timer: None,
            linger_timer: None,
        }
    }

    /// Makes a read fail when a head of HTTP/2 has taken longer than `timeout`.
    pub(super) fn with_frames(self, timeout: Duration) -> Self {
        let heads = Heads { frames: FrameScanner::new(), timeout, timer: None };
        Self { heads: Some(Box::new(heads)), ..self }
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
            if self.write_timer.take().is_some() {
                self.phase.set_sending(false);
            }
            return Poll::Ready(done);
        }
        self.phase.set_sending(true);
        let host = &self.host;
        let timeout = self.write_timeout;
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
        let read = if self.start.is_empty() {
            Pin::new(&mut self.connection).poll_read(cx, buf)
        } else {
            let count = self.start.len().min(buf.remaining());
            buf.put_slice(self.start.drain(..count).as_slice());
            Poll::Ready(Ok(()))
        };
        if buf.filled().len() > before {
            self.phase.receive();
        }
        if let Self { heads: Some(heads), host, .. } = &mut *self {
            heads.check(&buf.filled()[before..], &**host, cx)?;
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
                self.phase.set_sending(true);
            }
        }
        self.poll_linger(cx).map(Ok)
    }
}
