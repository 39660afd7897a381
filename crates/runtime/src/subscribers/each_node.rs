//! The each node.

pub(crate) mod cursor_store;
pub(crate) mod node_cursor;
pub(crate) mod node_cursors;
pub(crate) mod node_subscriber;
