//! Escapes the short strings of received messages that are not UTF-8, and cuts headers that exceed a frame.
//!
//! RabbitMQ passes any bytes in a routing key, a property or the name of a header, such as a binary UUID as correlation
//! id. It also adds `x-death` to headers that have filled their frame. The client closes its connection at such a
//! frame, so the message would stop its queue until the broker drops it.
//! The layouts are those of <https://www.rabbitmq.com/resources/specs/amqp0-9-1.pdf>, with RabbitMQ's field types.

use std::collections::VecDeque;
use std::num::NonZeroU32;

use catga_broker::text_of;
use xxhash_rust::xxh3::xxh3_64;

use self::Field::{Bytes, Short, Table};

const METHOD: u8 = 1;
const CONTENT_HEADER: u8 = 2;
const BODY: u8 = 3;
const HEARTBEAT: u8 = 8;

/// The type, the channel and the size before the payload of a frame.
const PREFIX_BYTES: usize = 7;

/// Far above RabbitMQ's `frame_max`. After a larger frame all bytes pass unchanged, and the client judges them.
const PAYLOAD_BYTES_MAX: usize = 16 << 20;

/// Tables and arrays that are nested deeper lose their value, since the client has a limit too.
const DEPTH_MAX: usize = 16;

#[derive(Clone, Copy)]
enum Field {
    Bytes(usize),
    Short,
    Table,
}

/// The class and the method of `basic.deliver`.
const DELIVER: [u8; 4] = [0, 60, 0, 60];
const DELIVER_FIELDS: [Field; 5] = [Bytes(4), Short, Bytes(9), Short, Short];

/// The class and the method of `connection.tune`, in which the broker names its `frame_max`.
const TUNE: [u8; 4] = [0, 10, 0, 30];

/// The lengths to which the values of headers are cut, until their frame fits.
const VALUE_BYTES_MAX: [usize; 4] = [usize::MAX, 32 << 10, 4 << 10, 256];

/// Follows a value that was cut.
const CUT: &[u8] = b"... (cut)";

/// The properties in the order of their flags, from the highest bit.
#[rustfmt::skip]
const PROPERTIES: [Field; 14] =
    [Short, Short, Table, Bytes(1), Bytes(1), Short, Short, Short, Short, Bytes(8), Short, Short, Short, Short];

/// The bytes from a broker.
#[derive(Debug, Default)]
pub(crate) struct Frames {
    /// The beginning of the next frame.
    incomplete: Vec<u8>,
    /// The bytes for the client.
    pub(crate) repaired: VecDeque<u8>,
    is_other_protocol: bool,
    /// The largest frame that the client takes.
    frame_max: Option<NonZeroU32>,
}

/// Copies fields from the payload of a frame.
struct Repair<'a> {
    rest: &'a [u8],
    copy: Vec<u8>,
    value_bytes_max: usize,
}

impl Frames {
    /// `frame_max` is the client's own limit.
    pub(crate) fn new(frame_max: Option<u32>) -> Self {
        Self { frame_max: frame_max.and_then(NonZeroU32::new), ..Self::default() }
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.incomplete.extend_from_slice(bytes);
        let mut rest = &self.incomplete[..];
        while !self.is_other_protocol
            && let Some((prefix, after)) = rest.split_first_chunk::<PREFIX_BYTES>()
        {
            let [kind, _, _, size @ ..] = *prefix;
            let size = u32::from_be_bytes(size) as usize;
            self.is_other_protocol = size > PAYLOAD_BYTES_MAX
                || !matches!(kind, METHOD | CONTENT_HEADER | BODY | HEARTBEAT);
            if self.is_other_protocol || after.len() <= size {
                break;
            }
            if kind == METHOD
                && let Some(&[_, _, a, b, c, d, ..]) = after[..size].strip_prefix(&TUNE)
            {
                let offered = NonZeroU32::new(u32::from_be_bytes([a, b, c, d]));
                self.frame_max = self.frame_max.into_iter().chain(offered).min();
            }
            let frame_max = self.frame_max.map_or(usize::MAX, |bytes| bytes.get() as usize);
            let repaired = VALUE_BYTES_MAX
                .into_iter()
                .map_while(|limit| Repair::payload(kind, &after[..size], limit))
                .find(|payload| PREFIX_BYTES + payload.len() < frame_max);
            let payload = repaired.as_deref().unwrap_or(&after[..size]);
            let size_bytes = (payload.len() as u32).to_be_bytes();
            for part in [&prefix[..3], &size_bytes, payload, &after[size..=size]] {
                self.repaired.extend(part);
            }
            rest = &after[size + 1..];
        }
        if self.is_other_protocol {
            self.repaired.extend(std::mem::take(&mut rest));
        }
        let done = self.incomplete.len() - rest.len();
        self.incomplete.drain(..done);
    }
}

impl<'a> Repair<'a> {
    /// None for a frame that has no short strings of a message, or that is malformed.
    fn payload(kind: u8, payload: &'a [u8], value_bytes_max: usize) -> Option<Vec<u8>> {
        let mut repair = Self { rest: payload, copy: Vec::new(), value_bytes_max };
        if kind == METHOD && payload.starts_with(&DELIVER) {
            DELIVER_FIELDS.into_iter().try_for_each(|field| repair.field(field))?;
        } else if kind == CONTENT_HEADER {
            let flags = u16::from_be_bytes(*repair.bytes(14)?.last_chunk()?);
            let present = (0..).zip(PROPERTIES).filter(|(bit, _)| flags & (0x8000_u16 >> bit) != 0);
            present.map(|(_, field): (u32, _)| field).try_for_each(|field| repair.field(field))?;
        } else {
            return None;
        }
        repair.rest.is_empty().then_some(repair.copy)
    }

    fn field(&mut self, field: Field) -> Option<()> {
        match field {
            Bytes(count) => self.bytes(count).map(drop),
            Short => self.short(),
            Table => self.nested(true, 0),
        }
    }

    fn short(&mut self) -> Option<()> {
        let count = self.take(1)?[0];
        let bytes = self.take(count.into())?;
        let mut text = text_of(bytes);
        if text.len() > usize::from(u8::MAX) {
            // The hash keeps ids apart that differ only at their end.
            text.truncate(text.floor_char_boundary(232));
            text = format!("{text}~{:016x}", xxh3_64(bytes));
        }
        self.copy.push(text.len() as u8);
        self.copy.extend_from_slice(text.as_bytes());
        Some(())
    }

    /// A table if its values have names, and otherwise an array.
    fn nested(&mut self, has_names: bool, depth: usize) -> Option<()> {
        let mut inner = Self {
            rest: self.take_long()?,
            copy: Vec::new(),
            value_bytes_max: self.value_bytes_max,
        };
        while !inner.rest.is_empty() && depth < DEPTH_MAX {
            if has_names {
                inner.short()?;
            }
            inner.value(depth + 1)?;
        }
        self.put_long(&inner.copy);
        Some(())
    }

    fn value(&mut self, depth: usize) -> Option<()> {
        let count = match self.bytes(1)?[0] {
            b'V' => 0,
            b't' | b'b' | b'B' => 1,
            b's' | b'U' | b'u' => 2,
            b'I' | b'i' | b'f' => 4,
            b'D' => 5,
            b'L' | b'l' | b'd' | b'T' => 8,
            b'S' | b'x' => return self.take_long().map(|bytes| self.put_value(bytes)),
            kind @ (b'F' | b'A') => return self.nested(kind == b'F', depth),
            _ => return None,
        };
        self.field(Bytes(count))
    }

    /// Copies and returns `count` bytes.
    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        self.take(count).inspect(|bytes| self.copy.extend_from_slice(bytes))
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..count)
    }

    fn take_long(&mut self) -> Option<&'a [u8]> {
        let count = u32::from_be_bytes(*self.take(4)?.first_chunk()?);
        self.take(count as usize)
    }

    fn put_value(&mut self, bytes: &[u8]) {
        if bytes.len() > self.value_bytes_max {
            self.put_long(&[&bytes[..self.value_bytes_max], CUT].concat())
        } else {
            self.put_long(bytes)
        }
    }

    fn put_long(&mut self, bytes: &[u8]) {
        self.copy.extend((bytes.len() as u32).to_be_bytes());
        self.copy.extend_from_slice(bytes);
    }
}
