/// Wire types of protobuf.
pub(super) const VARINT: u32 = 0;
pub(super) const FIXED64: u32 = 1;
pub(super) const BYTES: u32 = 2;
pub(super) const FIXED32: u32 = 5;

/// Appends the fields of a message.
pub(super) struct MessageWriter(Vec<u8>);

impl MessageWriter {
    /// Appends to `before`, with capacity for `bytes` more.
    pub(super) fn after(mut before: Vec<u8>, bytes: usize) -> Self {
        before.reserve(bytes);
        Self(before)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Writes a number; zero is omitted.
    #[inline]
    pub(super) fn number(&mut self, field: u32, number: u64) {
        if number != 0 {
            self.present(field, number);
        }
    }

    /// Writes a number, also zero.
    #[inline]
    pub(super) fn present(&mut self, field: u32, number: u64) {
        self.key(field, VARINT);
        self.varint(number);
    }

    /// Writes a number of fixed width; zero is omitted.
    #[inline]
    pub(super) fn fixed(&mut self, field: u32, number: u64) {
        if number != 0 {
            self.key(field, FIXED64);
            self.0.extend_from_slice(&number.to_le_bytes());
        }
    }

    /// Writes bytes or text, also if empty.
    #[inline]
    pub(super) fn bytes(&mut self, field: u32, bytes: &[u8]) {
        self.key(field, BYTES);
        self.varint(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    /// Writes packed numbers; an empty list is omitted.
    #[inline]
    pub(super) fn packed(&mut self, field: u32, numbers: &[u64]) {
        if !numbers.is_empty() {
            self.nested(field, |out| numbers.iter().for_each(|number| out.varint(*number)));
        }
    }

    /// Writes a nested message that is mostly shorter than 128 bytes.
    #[inline]
    pub(super) fn nested(&mut self, field: u32, write: impl FnOnce(&mut Self)) {
        self.key(field, BYTES);
        let at = self.0.len();
        self.0.push(0);
        write(self);
        match self.0.len() - at - 1 {
            length @ ..0x80 => self.0[at] = length as u8,
            _ => self.replace_length(at, 1),
        }
    }

    /// Writes a nested message that mostly has between 128 bytes and 16 KiB.
    #[inline]
    pub(super) fn nested_long(&mut self, field: u32, write: impl FnOnce(&mut Self)) {
        self.key(field, BYTES);
        let at = self.0.len();
        self.0.extend_from_slice(&[0; 2]);
        write(self);
        match self.0.len() - at - 2 {
            length @ 0x80..0x4000 => {
                self.0[at..at + 2].copy_from_slice(&[length as u8 | 0x80, (length >> 7) as u8]);
            }
            _ => self.replace_length(at, 2),
        }
    }

    /// Writes the length of the last message, for which the wrong number of bytes is `reserved`. That moves the
    /// message, which is cheaper than measuring all messages first.
    fn replace_length(&mut self, at: usize, reserved: usize) {
        let start = at + reserved;
        let end = self.0.len();
        self.varint((end - start) as u64);
        let mut varint = [0; 10];
        let bytes = self.0.len() - end;
        varint[..bytes].copy_from_slice(&self.0[end..]);
        self.0.copy_within(start..end, at + bytes);
        self.0[at..at + bytes].copy_from_slice(&varint[..bytes]);
        self.0.truncate(end + bytes - reserved);
    }

    #[inline]
    fn key(&mut self, field: u32, wire_type: u32) {
        self.varint(u64::from(field << 3 | wire_type));
    }

    #[inline]
    fn varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }
}
