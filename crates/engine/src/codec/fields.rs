use super::message::{BYTES, FIXED32, FIXED64, VARINT};
use crate::DecodeEntryError;

type Result<T> = std::result::Result<T, DecodeEntryError>;

/// Iterates over the fields of an untrusted message.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a>(&'a [u8]);

pub(super) struct Field<'a> {
    pub(super) number: u32,
    value: Value<'a>,
}

enum Value<'a> {
    Varint(u64),
    Fixed(u64),
    Bytes(&'a [u8]),
    /// A width that no known field has.
    Other,
}

#[cold]
fn malformed(reason: &'static str) -> DecodeEntryError {
    DecodeEntryError::Malformed { reason }
}

impl<'a> Fields<'a> {
    pub(super) fn new(message: &'a [u8]) -> Self {
        Self(message)
    }

    /// The next field; none at the end of the message.
    #[inline(always)]
    pub(super) fn next(&mut self) -> Result<Option<Field<'a>>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let key = u32::try_from(self.short_varint()?)
            .map_err(|_| malformed("an invalid field number"))?;
        let value = match key & 7 {
            VARINT => Value::Varint(self.varint()?),
            FIXED64 => Value::Fixed(u64::from_le_bytes(self.chunk()?)),
            BYTES => Value::Bytes(self.bytes()?),
            FIXED32 => {
                self.chunk::<4>()?;
                Value::Other
            }
            _ => return Err(malformed("an invalid wire type")),
        };
        match key >> 3 {
            0 => Err(malformed("an invalid field number")),
            number => Ok(Some(Field { number, value })),
        }
    }

    /// Like [`next`](Self::next), in one copy for all rare messages.
    #[inline(never)]
    pub(super) fn next_rare(&mut self) -> Result<Option<Field<'a>>> {
        self.next()
    }

    #[inline(always)]
    fn varint(&mut self) -> Result<u64> {
        match self.0 {
            [byte @ ..0x80, rest @ ..] => {
                self.0 = rest;
                Ok(u64::from(*byte))
            }
            _ => self.long_varint(),
        }
    }

    /// Reads a key or a length. They seldom exceed two bytes, so only that much is inlined.
    #[inline(always)]
    fn short_varint(&mut self) -> Result<u64> {
        let (number, rest) = match self.0 {
            [byte @ ..0x80, rest @ ..] => (u64::from(*byte), rest),
            [low, high @ ..0x80, rest @ ..] => {
                (u64::from(low & 0x7F) | u64::from(*high) << 7, rest)
            }
            _ => self.split_varint()?,
        };
        self.0 = rest;
        Ok(number)
    }

    #[inline(never)]
    fn split_varint(mut self) -> Result<(u64, &'a [u8])> {
        Ok((self.long_varint()?, self.0))
    }

    #[inline]
    fn long_varint(&mut self) -> Result<u64> {
        let mut number = 0;
        for (at, byte) in self.0.iter().take(10).enumerate() {
            number |= u64::from(byte & 0x7F) << (7 * at);
            if byte & 0x80 == 0 {
                if at == 9 && *byte > 1 {
                    return Err(malformed("a number over 64 bits"));
                }
                self.0 = &self.0[at + 1..];
                return Ok(number);
            }
        }
        Err(malformed("an unterminated varint"))
    }

    fn chunk<const BYTES: usize>(&mut self) -> Result<[u8; BYTES]> {
        let (chunk, rest) =
            self.0.split_first_chunk().ok_or_else(|| malformed("a truncated number"))?;
        self.0 = rest;
        Ok(*chunk)
    }

    #[inline(always)]
    fn bytes(&mut self) -> Result<&'a [u8]> {
        let length = usize::try_from(self.short_varint()?).unwrap_or(usize::MAX);
        let (bytes, rest) =
            self.0.split_at_checked(length).ok_or_else(|| malformed("a truncated field"))?;
        self.0 = rest;
        Ok(bytes)
    }
}

impl<'a> Field<'a> {
    pub(super) fn number(&self) -> Result<u64> {
        match self.value {
            Value::Varint(number) => Ok(number),
            _ => Err(malformed("a field of the wrong wire type (expected varint)")),
        }
    }

    pub(super) fn number_32(&self) -> Result<u32> {
        u32::try_from(self.number()?).map_err(|_| malformed("a number over 32 bits"))
    }

    pub(super) fn fixed(&self) -> Result<u64> {
        match self.value {
            Value::Fixed(number) => Ok(number),
            _ => Err(malformed("a field of the wrong wire type (expected fixed64)")),
        }
    }

    pub(super) fn bytes(&self) -> Result<&'a [u8]> {
        match self.value {
            Value::Bytes(bytes) => Ok(bytes),
            _ => Err(malformed("a field of the wrong wire type (expected bytes)")),
        }
    }

    pub(super) fn text(&self, field: &'static str) -> Result<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| DecodeEntryError::Invalid { field })
    }

    pub(super) fn fields(&self) -> Result<Fields<'a>> {
        self.bytes().map(Fields)
    }

    /// Appends the field's numbers, packed or not, as protobuf requires.
    pub(super) fn numbers(&self, into: &mut Vec<u64>) -> Result<()> {
        if let Value::Varint(number) = self.value {
            into.push(number);
            return Ok(());
        }
        let mut packed = self.fields()?;
        while !packed.0.is_empty() {
            into.push(packed.varint()?);
        }
        Ok(())
    }
}
