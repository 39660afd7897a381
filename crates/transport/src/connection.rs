use std::pin::pin;

use bytes::BytesMut;
use catga_host::timeout;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

use crate::batch::FrameBatch;
use crate::context::TransportContext;
use crate::disconnect_reason::DisconnectReason;
use crate::keepalive::Keepalive;
use crate::reader::FrameReader;
use crate::tls::CertificateNames;

/// A stream that carries frames in both directions.
#[derive(Debug)]
pub(crate) struct FramedStream<S> {
    pub(crate) reader: FrameReader<ReadHalf<S>>,
    pub(crate) writer: WriteHalf<S>,
    /// The nodes that the peer's certificate names, if TLS is configured.
    pub(crate) certificate: Option<CertificateNames>,
}

impl<S: AsyncRead + AsyncWrite> FramedStream<S> {
    /// Wraps `stream`, from which `read` was read already.
    pub(crate) fn new(stream: S, read: BytesMut) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self { reader: FrameReader::new(reader, read), writer, certificate: None }
    }

    pub(crate) async fn send_magic(&mut self, magic: &[u8]) -> std::io::Result<()> {
        self.writer.write_all(magic).await
    }
}

/// Runs a connection after its handshake until reading, writing or the keepalive ends it. `read`
/// processes incoming frames, `fill` adds outgoing frames to a batch.
///
/// # Cancel safety
/// Dropping the future drops the stream.
pub(crate) async fn run<S, P>(
    context: &TransportContext,
    keepalive: &Keepalive,
    writer: WriteHalf<S>,
    read: impl Future<Output = DisconnectReason>,
    fill: impl FnMut(&mut FrameBatch<P>),
) -> DisconnectReason
where
    S: AsyncRead + AsyncWrite,
{
    let mut read = pin!(read);
    let mut write = pin!(write(keepalive, writer, fill));
    let mut write_failed = false;
    let reason = tokio::select! {
        biased;
        reason = &mut read => reason,
        reason = &mut write => {
            write_failed = true;
            reason
        }
        reason = keepalive.watch() => reason,
    };
    let linger = context.options.keepalive_timeout;
    match &reason {
        // Responses, or the reason for the close, may have arrived before the stream failed.
        DisconnectReason::ConnectionLost(_) if write_failed => {
            let read = timeout(&*context.host, context.options.keepalive_interval, read);
            return read.await.unwrap_or(reason);
        }
        DisconnectReason::ProtocolViolation(why) => {
            keepalive.reject(why);
            let _ = timeout(&*context.host, linger, write).await;
        }
        // Dropping a stream with unread input may discard what was written last.
        DisconnectReason::ClosedLocally => drop(timeout(&*context.host, linger, read).await),
        _ => {}
    }
    reason
}

/// Writes frames until this node closes the connection.
async fn write<S, P>(
    keepalive: &Keepalive,
    mut writer: WriteHalf<S>,
    mut fill: impl FnMut(&mut FrameBatch<P>),
) -> DisconnectReason
where
    S: AsyncRead + AsyncWrite,
{
    let mut batch = FrameBatch::new();
    loop {
        let mut closes = keepalive.fill_first(&mut batch);
        if !closes {
            fill(&mut batch);
            closes = batch.is_empty() && keepalive.fill_last(&mut batch);
        }
        if batch.is_empty() {
            keepalive.wake.notified().await;
            continue;
        }
        let frames = batch.frames();
        if let Err(error) = batch.write(&mut writer, |bytes| keepalive.sent(bytes)).await {
            return DisconnectReason::ConnectionLost(format!("the stream failed: {error}"));
        }
        keepalive.traffic.sent_frames(frames);
        if closes {
            // An error changes nothing: the connection is closed in any case.
            let _ = writer.shutdown().await;
            return DisconnectReason::ClosedLocally;
        }
    }
}
