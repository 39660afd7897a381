//! The undocumented items that generated code needs. They may change in any release.

pub use catga_vocabulary::{
    AggregateLink, Checkpointed, DebugDigest, DebugOf, DeclaredContract, EqualityOf, EventLink,
    IndexCheck, IndexMethod, Indexing, KeyType, KindOf, Loss, NotAKey, NotDebug, NotPartialEq,
    RequestVisitor, ReturnedError, Schema, StoredState, Streaming, check_command_shapes,
    check_folded_names, check_key, check_shapes, count_names, inventory, join_names,
};
