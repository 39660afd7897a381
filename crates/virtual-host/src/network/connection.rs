use std::collections::VecDeque;
use std::task::Waker;

use tokio::time::Instant;

use super::machine::MachineId;

/// The maximum number of unacknowledged bytes in one direction.
pub(super) const WINDOW_BYTES: usize = 256 * 1024;

/// The maximum size of a segment.
pub(super) const CHUNK_BYTES: usize = 64 * 1024;

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Socket {
    pub(super) connection: u64,
    pub(super) side: Side,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Caller,
    Listener,
}

impl Side {
    pub(super) fn other(self) -> Self {
        match self {
            Self::Caller => Self::Listener,
            Self::Listener => Self::Caller,
        }
    }
}

/// A connection, with its two ends and the data in flight from each.
pub(super) struct Connection {
    ends: [End; 2],
    pipes: [Pipe; 2],
}

/// The state of a connection in the kernel of one machine.
pub(super) struct End {
    pub(super) machine: MachineId,
    pub(super) port: u16,
    pub(super) state: EndState,
    pub(super) received: VecDeque<u8>,
    /// The other end has shut down writing.
    pub(super) eof: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndState {
    /// The caller is connected, but the connection is not in the listener's backlog yet.
    Accepting,
    Open,
    /// The other end has sent a reset. `after_eof`: it had shut down writing before.
    Reset {
        after_eof: bool,
    },
    /// The process has closed it; the kernel still sends what was written.
    Closed,
    /// The machine has lost power.
    PoweredOff,
}

/// The sending state of one end.
#[derive(Default)]
pub(super) struct Pipe {
    /// In flight, in order.
    pub(super) segments: VecDeque<Segment>,
    /// The first segment was blocked, and the others wait for its retransmission.
    pub(super) is_held_back: bool,
    /// A delivery event is scheduled.
    pub(super) is_scheduled: bool,
    pub(super) sent_fin: bool,
    pub(super) sent_reset: bool,
    /// Written and not acknowledged.
    pub(super) unacked_bytes: usize,
    /// Read at the other end, but not acknowledged.
    pub(super) read_bytes: usize,
    pub(super) ack: Ack,
}

/// The acknowledgement from the reader to the writer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Ack {
    #[default]
    None,
    InFlight(usize),
    HeldBack(usize),
}

pub(super) struct Segment {
    pub(super) sent: Instant,
    pub(super) due: Instant,
    pub(super) what: Payload,
}

pub(super) enum Payload {
    /// Completes the handshake: this listener can accept the connection.
    Established {
        listener: u64,
    },
    Data(Vec<u8>),
    Fin,
    Reset,
}

impl Connection {
    /// Creates the connection as it is when the caller receives the response.
    pub(super) fn new(caller: (MachineId, u16), listener: (MachineId, u16)) -> Self {
        let end = |(machine, port), state| End {
            machine,
            port,
            state,
            received: VecDeque::new(),
            eof: false,
            reader: None,
            writer: None,
        };
        Self {
            ends: [end(caller, EndState::Open), end(listener, EndState::Accepting)],
            pipes: [Pipe::default(), Pipe::default()],
        }
    }

    pub(super) fn end(&self, side: Side) -> &End {
        &self.ends[side as usize]
    }

    pub(super) fn end_mut(&mut self, side: Side) -> &mut End {
        &mut self.ends[side as usize]
    }

    /// The pipe in which `side` sends.
    pub(super) fn pipe(&mut self, side: Side) -> &mut Pipe {
        &mut self.pipes[side as usize]
    }

    /// The machines from which and to which `side` sends.
    pub(super) fn direction(&self, side: Side) -> (MachineId, MachineId) {
        (self.end(side).machine, self.end(side.other()).machine)
    }

    /// How many ends the process on `machine` has open.
    pub(super) fn open_ends(&self, machine: MachineId) -> usize {
        let is_open = |end: &&End| {
            let is_open = !matches!(end.state, EndState::Closed | EndState::PoweredOff);
            end.machine == machine && is_open
        };
        self.ends.iter().filter(is_open).count()
    }

    /// True if no process has an end open.
    pub(super) fn is_over(&self) -> bool {
        self.ends.iter().all(|end| matches!(end.state, EndState::Closed | EndState::PoweredOff))
    }
}

impl End {
    pub(super) fn wake_all(&mut self, wakes: &mut Vec<Waker>) {
        wakes.extend(self.reader.take());
        wakes.extend(self.writer.take());
    }
}
