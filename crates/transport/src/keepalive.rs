//! Pings a silent peer. Each end states its timeout in the handshake, and the pings follow the shorter one. So members
//! can have different timeouts during a rollout.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::batch::FrameBatch;
use crate::context::TransportContext;
use crate::disconnect_reason::DisconnectReason;
use crate::frame::{Frame, FrameType, Header};
use crate::handshake::{decode_reason, encode_reason};
use crate::stats::LinkCounters;

/// Limits the queued pongs. Further pings are dropped, so that a flood of them does not use memory.
const PONGS_MAX: usize = 8;

/// A stall may begin just before a ping is due, so a connection outlasts nine tenths of its timeout.
const PINGS_PER_TIMEOUT: u32 = 10;

/// Added to the timeout until the first bytes arrive. The end that sends the last message of the handshake gets them a
/// whole round trip later. After that, pings arrive in a steady flow, however far the peer is.
const FIRST_BYTES_WAIT: Duration = Duration::from_secs(1);

/// Detects whether a peer still responds, and queues the control frames of one connection.
#[derive(Debug)]
pub(crate) struct Keepalive {
    context: Arc<TransportContext>,
    pub(crate) traffic: Arc<LinkCounters>,
    /// A ping is sent after this time without other output.
    ping_interval: Duration,
    /// When bytes were last sent and received, in microseconds of the host's clock. Relaxed, because one
    /// task writes and reads them.
    sent_us: AtomicU64,
    received_us: AtomicU64,
    /// True while this node does not read. The keepalive timeout is suspended then.
    is_reading_paused: AtomicBool,
    control: Mutex<Control>,
    /// Wakes the writer.
    pub(crate) wake: Notify,
}

#[derive(Debug, Default)]
struct Control {
    ping: bool,
    /// The number of the oldest unanswered ping, which is its time in microseconds.
    pinged: Option<u64>,
    pongs: Vec<u64>,
    close: Option<Close>,
}

#[derive(Clone, Debug)]
enum Close {
    /// After everything that is queued.
    Graceful,
    /// With the next frame, for this reason.
    Reject(String),
}

impl Keepalive {
    pub(crate) fn new(
        context: Arc<TransportContext>,
        traffic: Arc<LinkCounters>,
        peer_timeout: Duration,
    ) -> Arc<Self> {
        // The ends differ during a rollout: a peer that allows 100 ms needs frequent pings from a node that allows 1 s.
        let timeout = context.options.keepalive_timeout.min(peer_timeout);
        let ping_interval = context.options.keepalive_interval.max(timeout / PINGS_PER_TIMEOUT);
        let now = micros(context.host.now());
        Arc::new(Self {
            context,
            traffic,
            ping_interval,
            sent_us: AtomicU64::new(now),
            received_us: AtomicU64::new(now + micros(FIRST_BYTES_WAIT)),
            is_reading_paused: AtomicBool::new(false),
            control: Mutex::default(),
            wake: Notify::new(),
        })
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.traffic.sent(bytes);
        self.sent_us.store(self.now(), Ordering::Relaxed);
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.traffic.received(bytes);
        self.received_us.store(self.now(), Ordering::Relaxed);
    }

    /// Suspends the detection of an unresponsive peer while this node does not read.
    pub(crate) fn pause_reading(&self, paused: bool) {
        if self.is_reading_paused.swap(paused, Ordering::Relaxed) && !paused {
            self.received_us.store(self.now(), Ordering::Relaxed);
        }
    }

    pub(crate) fn ping(&self) {
        self.control.lock().ping = true;
        self.wake.notify_one();
    }

    /// Closes the connection after everything that is queued.
    pub(crate) fn shut_down(&self) {
        self.control.lock().close.get_or_insert(Close::Graceful);
        self.wake.notify_one();
    }

    /// Tells the peer why the connection is closed, and closes it.
    pub(crate) fn reject(&self, why: &str) {
        self.control.lock().close = Some(Close::Reject(why.to_owned()));
        self.wake.notify_one();
    }

    /// True once this node closes the connection: incoming requests are ignored.
    pub(crate) fn is_closing(&self) -> bool {
        self.control.lock().close.is_some()
    }

    /// Handles a control frame.
    pub(crate) fn handle(&self, frame: &Frame) -> Result<(), DisconnectReason> {
        let Frame { header, payload } = frame;
        match header.kind {
            FrameType::Ping => {
                let mut control = self.control.lock();
                if control.pongs.len() < PONGS_MAX {
                    control.pongs.push(header.number);
                }
                drop(control);
                self.wake.notify_one();
                Ok(())
            }
            FrameType::Pong => {
                if self.control.lock().pinged.take_if(|number| *number <= header.number).is_some() {
                    let took = self.now().saturating_sub(header.number);
                    self.traffic.ping_answered(Duration::from_micros(took));
                }
                Ok(())
            }
            FrameType::Shutdown => Err(DisconnectReason::PeerShutdown),
            FrameType::Rejected => {
                let why = format!("the peer closed the connection: {}", decode_reason(payload));
                Err(DisconnectReason::ConnectionLost(why))
            }
            other => {
                Err(DisconnectReason::ProtocolViolation(format!("unexpected {other:?} frame")))
            }
        }
    }

    /// Adds the most urgent control frames to `batch`. True if the connection closes after them.
    pub(crate) fn fill_first<P>(&self, batch: &mut FrameBatch<P>) -> bool {
        let mut control = self.control.lock();
        for number in control.pongs.drain(..) {
            batch.push(&Header::control(FrameType::Pong, number), Vec::new());
        }
        if std::mem::take(&mut control.ping) {
            let number = self.now();
            control.pinged.get_or_insert(number);
            batch.push(&Header::control(FrameType::Ping, number), Vec::new());
        }
        let Some(Close::Reject(why)) = &control.close else {
            return false;
        };
        batch.push(&Header::control(FrameType::Rejected, 0), vec![encode_reason(why)]);
        true
    }

    /// Adds the frame that ends a graceful shutdown to `batch`, which is otherwise empty. True if the
    /// connection closes after it.
    pub(crate) fn fill_last<P>(&self, batch: &mut FrameBatch<P>) -> bool {
        if self.control.lock().close.is_none() {
            return false;
        }
        batch.push(&Header::control(FrameType::Shutdown, 0), Vec::<Bytes>::new());
        true
    }

    /// Sends pings while nothing else is sent, and completes when the peer stops responding.
    ///
    /// A timer that fires late means that this process was suspended. The timeout is then deferred
    /// once, so that the input that arrived meanwhile is read first.
    pub(crate) async fn watch(&self) -> DisconnectReason {
        let interval = self.context.options.keepalive_interval;
        let mut pinged = Duration::ZERO;
        let mut not_before = Duration::ZERO;
        let mut late_for = None;
        loop {
            let timeout = self.timeout();
            let ping_at = self.at(&self.sent_us).max(pinged) + self.ping_interval;
            let is_reading_paused = self.is_reading_paused.load(Ordering::Relaxed);
            let timeout_at = (self.at(&self.received_us) + timeout).max(not_before);
            let until = if is_reading_paused { ping_at } else { ping_at.min(timeout_at) };
            let host = &self.context.host;
            let before = host.now();
            host.sleep(until.saturating_sub(before)).await;
            let now = host.now();
            if now >= self.at(&self.sent_us).max(pinged) + self.ping_interval {
                pinged = now;
                self.ping();
            }
            let received = self.at(&self.received_us);
            let is_reading_paused = self.is_reading_paused.load(Ordering::Relaxed);
            if is_reading_paused || now < (received + timeout).max(not_before) {
                continue;
            }
            let late = now.saturating_sub(until.max(before)) > interval;
            if !late || late_for == Some(received) {
                return DisconnectReason::PeerTimeout;
            }
            late_for = Some(received);
            // A peer that was suspended together with this process has sent a ping by then.
            not_before = now + interval * 2;
        }
    }

    /// How long the peer may be silent. TCP delivers nothing while it repeats a lost packet, which takes one or two
    /// round trips.
    fn timeout(&self) -> Duration {
        let round_trip = self.traffic.round_trip().unwrap_or_default();
        self.context.options.keepalive_timeout + 2 * round_trip.min(FIRST_BYTES_WAIT)
    }

    fn at(&self, time_us: &AtomicU64) -> Duration {
        Duration::from_micros(time_us.load(Ordering::Relaxed))
    }

    fn now(&self) -> u64 {
        micros(self.context.host.now())
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
