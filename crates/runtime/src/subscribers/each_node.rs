//! Runs the subscribers with `each = "node"`, to which every node delivers every event.
//!
//! Such a subscriber does work that is local to a node, such as updating a search index on the node's disk. So its
//! cursor is not in the journal: each node keeps its own, in a file. The subscriber has no dead letters either. If an
//! event keeps failing, the subscriber pauses on that node until an operator resumes it or skips the event.
//!
//! A delivery only moves the cursor in memory, and a background thread writes it to the file. A crash can therefore
//! repeat the latest deliveries.
//!
//! 1. [`node_subscriber`] is the loop that reads the journal, delivers the events and retries them.
//! 2. [`node_cursor`] is the cursor of one subscriber, in memory and in its file.
//! 3. [`node_cursors`] opens all cursors when the node starts, and has the loop of the background thread.
//! 4. [`cursor_store`] defines the files and their format.
//!
//! The files of renamed and dropped subscribers are handled in [`ownerless_files`](super::renames::ownerless_files).

pub(crate) mod cursor_store;
pub(crate) mod node_cursor;
pub(crate) mod node_cursors;
pub(crate) mod node_subscriber;
