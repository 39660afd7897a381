//! Finds where the heads of requests begin and end in HTTP/2 (RFC 9113, 3.4 and 4).
//!
//! hyper has no timeout for them, and does not tell of a head before it is complete. It checks the frames itself.

#[cfg(test)]
mod fuzz;

const PREFACE_BYTES: usize = 24;

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 4;

/// Follows the frames that a client sends. The preface with its first frame counts as a head.
pub(super) struct FrameScanner {
    /// The header of the next frame, as far as it has arrived.
    header: [u8; 9],
    filled: usize,
    /// The rest of the preface or of a payload.
    to_skip: usize,
    /// True if the current frame is the last one of a head.
    ends_head: bool,
    is_within_head: bool,
    complete_heads: u64,
}

impl FrameScanner {
    pub(super) fn new() -> Self {
        Self {
            header: [0; 9],
            filled: 0,
            to_skip: PREFACE_BYTES,
            ends_head: false,
            is_within_head: true,
            complete_heads: 0,
        }
    }

    /// The number of the head that is incomplete, if one is.
    pub(super) fn open_head(&self) -> Option<u64> {
        self.is_within_head.then_some(self.complete_heads)
    }

    pub(super) fn scan(&mut self, mut bytes: &[u8]) {
        while let Some((&first, rest)) = bytes.split_first() {
            if self.to_skip > 0 {
                let skipped = self.to_skip.min(bytes.len());
                self.to_skip -= skipped;
                bytes = &bytes[skipped..];
            } else {
                self.header[self.filled] = first;
                bytes = rest;
                self.filled += 1;
                if self.filled == self.header.len() {
                    self.begin_frame();
                }
            }
            if self.to_skip == 0 && self.ends_head {
                self.ends_head = false;
                self.is_within_head = false;
                self.complete_heads += 1;
            }
        }
    }

    fn begin_frame(&mut self) {
        let [high, middle, low, kind, flags, ..] = self.header;
        self.filled = 0;
        self.to_skip = u32::from_be_bytes([0, high, middle, low]) as usize;
        let has_fields = matches!(kind, HEADERS | CONTINUATION);
        self.is_within_head |= has_fields;
        self.ends_head = self.complete_heads == 0 || has_fields && flags & END_HEADERS != 0;
    }
}
