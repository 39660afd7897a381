//! The traits and types behind the macros and the builder. A program meets them in signatures and compiler messages.
//! It names them only in generic code, or to implement by hand what a macro would generate.
//!
//! | for | items |
//! |---|---|
//! | messages | [`Request`], [`Kind`], [`CommandKind`], [`QueryKind`] |
//! | past versions of messages | [`ReadPast`], [`MadeOf`] |
//! | the second argument of a handler | [`Scope`], [`Plain`], [`Durable`], [`Journalled`] |
//! | services and contracts | [`Service`], [`Handle`], [`Contract`], [`Registrar`], [`Offers`], [`ContractList`] |
//! | the options of a [`Subscriber`](crate::subscribers::Subscriber) | [`Each`], [`StartFrom`], [`OnFailure`] |
//! | aggregates and projections | [`Folds`], [`EventVisitor`], [`StreamPlace`], [`SnapshotCodec`] |
//! | the indexes of an aggregate | [`IndexValues`], [`IndexPart`], [`IndexRange`], [`IndexFilter`], [`Text`], [`Integer`], [`Word`] |
//! | the layers and indexes of a [`Builder`](crate::Builder) | [`Identity`], [`Stack`], [`IndexName`] |

pub use catga_vocabulary::{
    CommandKind, Contract, ContractList, Durable, Each, EventVisitor, Folds, Handle, Identity,
    IndexFilter, IndexName, IndexPart, IndexRange, IndexValues, Integer, Kind, MadeOf, Offers,
    OnFailure, Plain, QueryKind, ReadPast, Registrar, Request, Scope, Service, SnapshotCodec,
    Stack, StartFrom, StreamPlace, Text, Word,
};

/// The scope of a handler that takes a [`Saga`](crate::Saga).
pub type Journalled = catga_vocabulary::Journalled<crate::MessagePack>;
