//! Converts ids, traces, positions and other small values to their protobuf messages, and back.

use catga_journal::AnswerVersion;
use catga_vocabulary::{FieldFault, MessageId, Offset, Position, SessionId, TraceContext};

use crate::command::forward::wire;

impl From<MessageId> for wire::Id {
    fn from(id: MessageId) -> Self {
        Self { session: id.session.0, sequence: id.sequence }
    }
}

impl From<wire::Id> for MessageId {
    fn from(id: wire::Id) -> Self {
        Self::new(SessionId(id.session), id.sequence)
    }
}

impl From<TraceContext> for wire::Trace {
    fn from(trace: TraceContext) -> Self {
        Self {
            trace_high: (trace.trace_id >> 64) as u64,
            trace_low: trace.trace_id as u64,
            span: trace.span_id,
            flags: trace.flags.into(),
        }
    }
}

impl From<wire::Trace> for TraceContext {
    fn from(trace: wire::Trace) -> Self {
        Self {
            trace_id: u128::from(trace.trace_high) << 64 | u128::from(trace.trace_low),
            span_id: trace.span,
            flags: trace.flags as u8,
        }
    }
}

impl From<Position> for wire::Position {
    fn from(position: Position) -> Self {
        let Position { incarnation, partition, offset } = position;
        Self { incarnation, partition, offset: offset.0 }
    }
}

impl From<wire::Position> for Position {
    fn from(position: wire::Position) -> Self {
        let wire::Position { incarnation, partition, offset } = position;
        Self { incarnation, partition, offset: Offset(offset) }
    }
}

impl From<AnswerVersion> for wire::AnswerVersion {
    fn from(version: AnswerVersion) -> Self {
        let AnswerVersion { handler, reply_since, caller } = version;
        Self { handler, reply_since, caller }
    }
}

impl From<wire::AnswerVersion> for AnswerVersion {
    fn from(version: wire::AnswerVersion) -> Self {
        let wire::AnswerVersion { handler, reply_since, caller } = version;
        Self { handler, reply_since, caller }
    }
}

impl From<FieldFault> for wire::Field {
    fn from(fault: FieldFault) -> Self {
        Self { field: fault.field, what: fault.what }
    }
}

impl From<wire::Field> for FieldFault {
    fn from(field: wire::Field) -> Self {
        Self { field: field.field, what: field.what }
    }
}
