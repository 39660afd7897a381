//! The traits and types behind the macros and the builder. A program meets them in signatures and compiler messages.
//! It names them only in generic code, or to implement by hand what a macro would generate.
//!
//! | for | items |
//! |---|---|
//! | messages | [`Kind`], [`CommandKind`], [`QueryKind`] |
//! | past versions of messages | [`ReadPast`], [`MadeOf`] |
//! | the second argument of a handler | [`Scope`], [`Plain`], [`Durable`], [`Journalled`] |
//! | services and contracts | [`Registrar`], [`Offers`], [`ContractList`] |
//! | the options of a [`Subscriber`](crate::Subscriber) | [`Each`], [`StartFrom`], [`OnFailure`] |
//! | aggregates and projections | [`Folds`], [`EventVisitor`], [`StreamPlace`], [`SnapshotCodec`] |
//! | the indexes of an aggregate | [`IndexValues`], [`IndexPart`], [`IndexRange`], [`IndexFilter`], [`Text`], [`Integer`], [`Word`] |
//! | the layers and indexes of a [`Builder`](crate::Builder) | [`Identity`], [`Stack`], [`IndexName`] |

pub use crate::saga::Journalled;
pub use catga_vocabulary::{
    CommandKind, ContractList, Durable, Each, EventVisitor, Folds, Identity, IndexFilter,
    IndexName, IndexPart, IndexRange, IndexValues, Integer, Kind, MadeOf, Offers, OnFailure, Plain,
    QueryKind, ReadPast, Registrar, Scope, SnapshotCodec, Stack, StartFrom, StreamPlace, Text,
    Word,
};
