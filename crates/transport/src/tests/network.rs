//! In-memory streams that can be slow, blocked or reset, and count their bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use catga_host::{Accept, BoxFuture, Connection, Files, Host, Listener, Task};
use catga_virtual_host::VirtualHost;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::{Mutex as AsyncMutex, mpsc};
use tokio::time::Sleep;

/// The buffer of a stream in each direction.
const BUFFER: usize = 64 << 10;

/// The largest write on a slow stream.
const CHUNK: usize = 8 << 10;

#[derive(Clone, Debug, Default)]
pub(crate) struct TestNetwork(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    listeners: BTreeMap<String, mpsc::UnboundedSender<Connection>>,
    /// Addresses whose connection attempts hang.
    unreachable: BTreeSet<String>,
    /// Addresses whose connections are blocked.
    frozen: BTreeSet<String>,
    /// Bytes per millisecond to an address.
    rates: BTreeMap<String, usize>,
    /// Bytes written to an address.
    written: BTreeMap<String, usize>,
    /// How often the connections to an address were reset.
    resets: BTreeMap<String, usize>,
    wakers: Vec<Waker>,
}

impl State {
    fn resets(&self, address: &str) -> usize {
        self.resets.get(address).copied().unwrap_or_default()
    }
}

impl TestNetwork {
    pub(crate) fn listen(&self, address: &str) -> Listener {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.0.lock().listeners.insert(address.to_owned(), sender);
        Listener::new(Incoming(AsyncMutex::new(receiver)))
    }

    /// Lets connection attempts to `address` hang until [`thaw`](Self::thaw).
    pub(crate) fn drop_connects(&self, address: &str) {
        self.0.lock().unreachable.insert(address.to_owned());
    }

    /// Blocks the connections to `address` in both directions until [`thaw`](Self::thaw).
    pub(crate) fn freeze(&self, address: &str) {
        self.0.lock().frozen.insert(address.to_owned());
    }

    pub(crate) fn thaw(&self, address: &str) {
        let mut state = self.0.lock();
        state.frozen.remove(address);
        state.unreachable.remove(address);
        state.wakers.drain(..).for_each(Waker::wake);
    }

    /// Resets the connections to `address`. New ones are possible.
    pub(crate) fn reset(&self, address: &str) {
        let mut state = self.0.lock();
        *state.resets.entry(address.to_owned()).or_default() += 1;
        state.wakers.drain(..).for_each(Waker::wake);
    }

    pub(crate) fn limit_rate(&self, address: &str, bytes_per_ms: usize) {
        self.0.lock().rates.insert(address.to_owned(), bytes_per_ms);
    }

    pub(crate) fn written(&self, address: &str) -> usize {
        self.0.lock().written.get(address).copied().unwrap_or_default()
    }

    fn connect(&self, address: &str) -> Option<io::Result<Connection>> {
        let state = self.0.lock();
        if state.unreachable.contains(address) {
            return None;
        }
        let refused = || Some(Err(io::ErrorKind::ConnectionRefused.into()));
        let Some(listener) = state.listeners.get(address) else { return refused() };
        let (here, there) = tokio::io::duplex(BUFFER);
        let stream_of = |stream, is_dialler| TestStream {
            stream,
            network: self.clone(),
            address: address.to_owned(),
            is_dialler,
            resets: state.resets(address),
            pause: None,
        };
        match listener.send(Connection::new(stream_of(there, false))) {
            Ok(()) => Some(Ok(Connection::new(stream_of(here, true)))),
            Err(_) => refused(),
        }
    }
}

struct Incoming(AsyncMutex<mpsc::UnboundedReceiver<Connection>>);

impl Accept for Incoming {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async {
            let next = self.0.lock().await.recv().await;
            let connection = next.ok_or(io::Error::from(io::ErrorKind::ConnectionAborted))?;
            Ok((connection, SocketAddr::from(([127, 0, 0, 1], 1))))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(SocketAddr::from(([127, 0, 0, 1], 1)))
    }
}

struct TestStream {
    stream: DuplexStream,
    network: TestNetwork,
    address: String,
    /// True at the dialler's end, whose writes are counted and slowed down.
    is_dialler: bool,
    /// The number of resets when the connection was established.
    resets: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for TestStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.network.0.lock();
        if state.resets(&self.address) > self.resets {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if !state.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            state.wakers.push(cx.waker().clone());
        }
        if state.frozen.contains(&self.address) {
            return Poll::Pending;
        }
        drop(state);
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for TestStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if let Some(pause) = &mut this.pause {
            if pause.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
            this.pause = None;
        }
        let rate =
            this.network.0.lock().rates.get(&this.address).copied().filter(|_| this.is_dialler);
        let buf = if rate.is_some() { &buf[..buf.len().min(CHUNK)] } else { buf };
        let poll = Pin::new(&mut this.stream).poll_write(cx, buf);
        if let Poll::Ready(Ok(bytes)) = &poll
            && this.is_dialler
        {
            *this.network.0.lock().written.entry(this.address.clone()).or_default() += bytes;
            if let Some(rate) = rate {
                let ms = (bytes / rate) as u64;
                this.pause = Some(Box::pin(tokio::time::sleep(Duration::from_millis(ms))));
            }
        }
        poll
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// A host in a [`TestNetwork`].
#[derive(Debug)]
pub(crate) struct TestHost {
    pub(crate) inner: Arc<VirtualHost>,
    pub(crate) network: TestNetwork,
}

impl Host for TestHost {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.inner.spawn(name, task)
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.inner.spawn_thread(name, task)
    }

    fn now(&self) -> Duration {
        self.inner.now()
    }

    fn wall_ms(&self) -> u64 {
        self.inner.wall_ms()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.inner.sleep(duration)
    }

    fn random(&self) -> u64 {
        self.inner.random()
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        self.inner.listen(address)
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Connection>> {
        match self.network.connect(address) {
            Some(result) => Box::pin(std::future::ready(result)),
            None => Box::pin(std::future::pending()),
        }
    }

    fn files(&self) -> Arc<dyn Files> {
        self.inner.files()
    }
}
