//! Reading, writing and shutting down an open connection.

use std::io;
use std::io::ErrorKind::{BrokenPipe, ConnectionReset};
use std::task::{Context, Poll};

use tokio::io::ReadBuf;
use tokio::time::Instant;

use super::connection::{Ack, CHUNK_BYTES, EndState, Payload, Segment, Side, Socket, WINDOW_BYTES};
use super::state::{NetworkEvent, NetworkState};

/// A reader acknowledges when it has read this much, like TCP.
const ACK_BYTES: usize = WINDOW_BYTES / 4;

impl NetworkState {
    /// The state of an end; an error if its process no longer has it open.
    fn state(&self, socket: Socket) -> io::Result<EndState> {
        match self.connections.get(&socket.connection).map(|open| open.end(socket.side).state) {
            Some(state @ (EndState::Open | EndState::Reset { .. })) => Ok(state),
            _ => Err(ended()),
        }
    }

    pub(super) fn poll_read(
        &mut self,
        socket: Socket,
        cx: &Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let state = self.state(socket)?;
        let Socket { connection, side } = socket;
        let open = self.connections.get_mut(&connection).ok_or_else(ended)?;
        let end = open.end_mut(side);
        if !end.received.is_empty() || buffer.remaining() == 0 {
            let (front, _) = end.received.as_slices();
            let read = front.len().min(buffer.remaining());
            buffer.put_slice(&front[..read]);
            end.received.drain(..read);
            open.pipe(side.other()).read_bytes += read;
            self.send_ack(connection, side.other());
            return Poll::Ready(Ok(()));
        }
        // Data and an EOF that arrived before a reset are still returned.
        if end.eof {
            return Poll::Ready(Ok(()));
        }
        if state != EndState::Open {
            return Poll::Ready(Err(ConnectionReset.into()));
        }
        end.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(super) fn poll_write(
        &mut self,
        socket: Socket,
        cx: &Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let state = self.state(socket)?;
        let Socket { connection, side } = socket;
        let open = self.connections.get_mut(&connection).ok_or_else(ended)?;
        match state {
            EndState::Reset { after_eof: false } => {
                return Poll::Ready(Err(ConnectionReset.into()));
            }
            EndState::Reset { after_eof: true } => return Poll::Ready(Err(BrokenPipe.into())),
            _ if open.pipe(side).sent_fin => return Poll::Ready(Err(BrokenPipe.into())),
            _ => {}
        }
        let room = WINDOW_BYTES - open.pipe(side).unacked_bytes;
        let fits = data.len().min(room);
        if fits == 0 && !data.is_empty() {
            open.end_mut(side).writer = Some(cx.waker().clone());
            self.counts.waits += 1;
            return Poll::Pending;
        }
        open.pipe(side).unacked_bytes += fits;
        for chunk in data[..fits].chunks(CHUNK_BYTES) {
            self.send_data(connection, side, chunk);
        }
        Poll::Ready(Ok(fits))
    }

    pub(super) fn shut_down(&mut self, socket: Socket) -> io::Result<()> {
        if self.state(socket)? != EndState::Open {
            return Err(io::ErrorKind::NotConnected.into());
        }
        self.send_fin(socket.connection, socket.side);
        Ok(())
    }

    /// Sends a chunk. It is added to the last segment if that was sent at the same time, or may be split in
    /// two.
    fn send_data(&mut self, connection: u64, side: Side, chunk: &[u8]) {
        let now = Instant::now();
        let last = self.connections.get_mut(&connection).map(|open| open.pipe(side));
        let last = last.and_then(|pipe| pipe.segments.back_mut());
        if let Some(Segment { sent, what: Payload::Data(data), .. }) = last
            && *sent == now
            && data.len() + chunk.len() <= CHUNK_BYTES
        {
            return data.extend_from_slice(chunk);
        }
        let split = self.paths.draw_split(chunk.len());
        self.counts.splits += u64::from(split.is_some());
        let (first, second) = chunk.split_at(split.unwrap_or(chunk.len()));
        self.send(connection, side, Payload::Data(first.to_vec()));
        if !second.is_empty() {
            self.send(connection, side, Payload::Data(second.to_vec()));
        }
    }

    pub(super) fn send_fin(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        if !std::mem::replace(&mut open.pipe(side).sent_fin, true) {
            self.send(connection, side, Payload::Fin);
        }
    }

    pub(super) fn send_reset(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        if !std::mem::replace(&mut open.pipe(side).sent_reset, true) {
            self.send(connection, side, Payload::Reset);
        }
    }

    pub(super) fn send(&mut self, connection: u64, side: Side, what: Payload) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let (from, to) = open.direction(side);
        let now = Instant::now();
        let mut due = now + self.paths.draw_latency(from, to);
        let pipe = open.pipe(side);
        if let Some(last) = pipe.segments.back() {
            due = due.max(last.due);
        }
        pipe.segments.push_back(Segment { sent: now, due, what });
        if pipe.is_held_back {
            self.counts.held_back += 1;
        } else if !std::mem::replace(&mut pipe.is_scheduled, true) {
            self.schedule(due, NetworkEvent::Deliver(connection, side));
        }
    }

    /// Acknowledges the bytes read from the writer `side`, once they reach `ACK_BYTES`.
    pub(super) fn send_ack(&mut self, connection: u64, side: Side) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let (writer, reader) = open.direction(side);
        let pipe = open.pipe(side);
        if pipe.ack == Ack::None && pipe.read_bytes >= ACK_BYTES {
            pipe.ack = Ack::InFlight(std::mem::take(&mut pipe.read_bytes));
            let latency = self.paths.draw_latency(reader, writer);
            self.schedule_in(latency, NetworkEvent::Ack(connection, side));
        }
    }
}

#[cold]
pub(super) fn ended() -> io::Error {
    let what = "the process that opened this has ended, or its machine was replaced";
    io::Error::new(io::ErrorKind::NotConnected, what)
}
