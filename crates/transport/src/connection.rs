use std::pin::pin;

use bytes::BytesMut;
use catga_host::{BoxFuture, Connection, timeout};
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};

use crate::batch::FrameBatch;
use crate::context::TransportContext;
use crate::disconnect_reason::DisconnectReason;
use crate::keepalive::Keepalive;
use crate::reader::FrameReader;
use crate::send_budget::SendPermit;
use crate::serving::RequestPermit;
use crate::tls::CertificateNames;

/// A stream that carries frames in both directions.
#[derive(Debug)]
pub(crate) struct FramedStream {
    pub(crate) reader: FrameReader<ReadHalf<Connection>>,
    pub(crate) writer: WriteHalf<Connection>,
    /// The nodes that the peer's certificate names, if TLS is configured.
    pub(crate) certificate: Option<CertificateNames>,
}

impl FramedStream {
    /// Wraps `stream`, from which `read` was read already.
    pub(crate) fn new(stream: Connection, read: BytesMut) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self { reader: FrameReader::new(reader, read), writer, certificate: None }
    }

    /// Returns the stream. Input that was read and not yet taken as a frame is dropped.
    pub(crate) fn into_connection(self) -> Connection {
        self.reader.into_source().unsplit(self.writer)
    }

    #[cfg(test)]
    pub(crate) fn over(stream: impl catga_host::Duplex) -> Self {
        Self::new(Connection::new(stream), BytesMut::new())
    }

    pub(crate) async fn send_magic(&mut self, magic: &[u8]) -> std::io::Result<()> {
        self.writer.write_all(magic).await
    }
}

/// What a message holds until it is written. Both directions share this type, so that sending is compiled once.
#[derive(Debug)]
#[expect(dead_code, reason = "a permit is held, not used")]
pub(crate) enum Permit {
    Request(SendPermit),
    Response(RequestPermit),
}

/// Adds outgoing frames to a batch.
type Fill<'a> = &'a (dyn Fn(&mut FrameBatch<Permit>) + Sync);

/// Runs a connection after its handshake until reading, writing or the keepalive ends it. `read`
/// processes incoming frames.
///
/// # Cancel safety
/// Dropping the future drops the stream.
pub(crate) async fn run(
    context: &TransportContext,
    keepalive: &Keepalive,
    writer: WriteHalf<Connection>,
    mut read: BoxFuture<'_, DisconnectReason>,
    fill: Fill<'_>,
) -> DisconnectReason {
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
async fn write(
    keepalive: &Keepalive,
    mut writer: WriteHalf<Connection>,
    fill: Fill<'_>,
) -> DisconnectReason {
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
