//! Connects the client to a socket whose received bytes pass through [`Frames`].

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use async_rs::traits::Reactor;
use async_rs::util::RuntimeParts;
use async_rs::{Runtime, Tokio};
use catga_host::tls_client::explain;
use futures_io::{AsyncRead, AsyncWrite};
use futures_util::Stream;
use lapin::tcp::RustlsConnector;
use lapin::uri::AMQPUri;
use lapin::{AsyncTcpStream, Connection, ConnectionProperties};

use crate::frames::Frames;

type TcpStream = AsyncTcpStream<<Tokio as Reactor>::TcpStream>;

struct Socket {
    /// Includes TLS.
    inner: TcpStream,
    frames: Frames,
}

/// Tokio with another type of socket: the client takes that type from its reactor.
#[derive(Clone, Debug)]
struct SocketReactor(Tokio);

/// Uses the first of `tls` that the server passes, and no TLS if there is none.
pub(crate) async fn connect(url: AMQPUri, tls: Vec<RustlsConnector>) -> lapin::Result<Connection> {
    let tokio = Tokio::current();
    let runtime = Runtime::new(RuntimeParts::new(tokio.clone(), SocketReactor(tokio.clone())));
    let tokio = Runtime::new(tokio);
    let socket = async move |url: AMQPUri, _| -> lapin::Result<_> {
        let inner = open(&url, &tls, &tokio).await?;
        Ok(AsyncTcpStream::Plain(Socket { inner, frames: Frames::new(url.query.frame_max) }))
    };
    let properties = ConnectionProperties::default().with_connection_name("catga".into());
    Connection::connector(url, runtime, socket, properties).await
}

async fn open(
    url: &AMQPUri,
    tls: &[RustlsConnector],
    tokio: &Runtime<Tokio>,
) -> io::Result<TcpStream> {
    let host = &url.authority.host;
    let port = url.authority.port;
    let plain = || TcpStream::connect(tokio, tokio.to_socket_addrs((host.clone(), port)));
    let mut first_error = None;
    for connector in tls {
        match plain().await?.into_rustls(connector, host).await {
            Ok(secure) => return Ok(secure),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    match first_error {
        Some(error) => Err(explain(&error).map_or(error, io::Error::other)),
        None => plain().await,
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        while self.frames.repaired.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_read(cx, buffer))? {
                0 => break,
                count => self.frames.push(&buffer[..count]),
            }
        }
        Poll::Ready(self.frames.repaired.read(buffer))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

impl Reactor for SocketReactor {
    type TcpStream = Socket;
    type Sleep = <Tokio as Reactor>::Sleep;

    /// The client never calls this. It cannot be passed on, since one of its bounds is private.
    fn register<H: Read + Write + Send + 'static>(
        &self,
        _: H,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<Socket, _>(io::ErrorKind::Unsupported.into())
    }

    fn sleep(&self, duration: Duration) -> Self::Sleep {
        self.0.sleep(duration)
    }

    fn interval(&self, duration: Duration) -> impl Stream<Item = Instant> + Send + 'static {
        self.0.interval(duration)
    }

    fn tcp_connect_addr(
        &self,
        address: SocketAddr,
    ) -> impl Future<Output = io::Result<Socket>> + Send + 'static {
        let connected = self.0.tcp_connect_addr(address);
        async {
            let inner = AsyncTcpStream::Plain(connected.await?);
            Ok(Socket { inner, frames: Frames::default() })
        }
    }
}
