use bytes::Bytes;

/// The bytes of one entry.
#[derive(Clone, PartialEq, Eq)]
pub struct Entry(pub Bytes);

// openraft logs entries, so they show their size instead of their content.

catga_host::format_as!(Debug for Entry, |entry| "Entry({} bytes)", entry.0.len());

catga_host::format_as!(Display for Entry, |entry| "{} bytes", entry.0.len());
