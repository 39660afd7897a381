//! The documents of a tape.
//!
//! A batch is `{_id: FIRST_PLACE, last: LAST_PLACE, records: […]}`. The floor is `{_id: 0, place, batch}`.

use std::sync::Arc;

use bytes::Bytes;
use catga_tape::{StoreError, StoreFailure};
use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Binary, Bson, Document, doc};

use super::connections::{Connections, int};

const FLOOR: i64 = 0;

/// The places of a batch. The first one is its `_id`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) first: u64,
    pub(super) last: u64,
}

/// Where a tape was cut. It only rises, and before any batch is deleted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Floor {
    /// The first place that was not cut.
    pub(super) place: u64,
    /// The `_id` of the batch with that place. Those below it are void, since a late write may have inserted them.
    pub(super) batch: u64,
}

/// The collection of a tape.
#[derive(Clone)]
pub(super) struct Collection {
    pub(super) connections: Arc<Connections>,
    pub(super) name: Arc<str>,
}

impl Collection {
    /// Inserts the floor of an empty tape, unless it exists.
    pub(super) async fn create(&self) -> Result<(), StoreError> {
        let floor = doc! { "_id": FLOOR, "place": 1_i64, "batch": 1_i64 };
        self.connections.write(doc! { "insert": &*self.name, "documents": [floor] }).await?;
        Ok(())
    }

    /// Inserts a batch. Returns false if one begins at the same place.
    pub(super) async fn insert(&self, span: Span, records: &[Bytes]) -> Result<bool, StoreFailure> {
        let mut batch = doc! { "_id": int(span.first), "last": int(span.last) };
        batch.insert("records", Bson::Array(records.iter().map(binary).collect()));
        let mut insert = doc! { "insert": &*self.name };
        insert.insert("documents", Bson::Array(vec![Bson::Document(batch)]));
        Ok(self.connections.write(insert).await? == 1)
    }

    /// Reads up to `limit` batches whose `_id` is at least `from`. The server sends at most 16 MiB.
    pub(super) async fn batches(
        &self,
        from: u64,
        limit: usize,
    ) -> Result<Vec<(Span, Vec<Bytes>)>, StoreError> {
        let filter = doc! { "_id": { "$gte": int(from) } };
        let limit = int(limit as u64);
        let find = doc! {
            "find": &*self.name, "filter": filter, "sort": { "_id": 1 }, "limit": limit, "batchSize": limit,
        };
        let batches = self.connections.find(find).await?.into_iter().map(|mut batch| {
            let span = self.span(&batch)?;
            let records = match batch.remove("records") {
                Some(Bson::Array(records)) => records.into_iter().map(bytes).collect(),
                _ => None::<Vec<_>>,
            };
            let records =
                records.filter(|records| span.first + records.len() as u64 == span.last + 1);
            Ok((span, records.ok_or_else(|| self.connections.foreign())?))
        });
        batches.collect()
    }

    /// The last batch that begins at `place` or before.
    pub(super) async fn last_up_to(&self, place: u64) -> Result<Option<Span>, StoreError> {
        self.find_span(doc! { "$gt": FLOOR, "$lte": int(place) }, -1).await
    }

    /// The last batch. It is never void, since no cut removes the last record.
    pub(super) async fn last(&self) -> Result<Option<Span>, StoreError> {
        self.last_up_to(u64::MAX).await
    }

    /// The first batch that begins at `place` or after.
    pub(super) async fn first_from(&self, place: u64) -> Result<Option<Span>, StoreError> {
        self.find_span(doc! { "$gte": int(place) }, 1).await
    }

    async fn find_span(&self, ids: Document, order: i32) -> Result<Option<Span>, StoreError> {
        let find = doc! {
            "find": &*self.name, "filter": { "_id": ids }, "sort": { "_id": order }, "limit": 1,
            "projection": { "last": 1 },
        };
        self.connections.find(find).await?.first().map(|batch| self.span(batch)).transpose()
    }

    /// Reads the floor, and checks that the `known` batch is still stored or was cut.
    ///
    /// # Errors
    /// [`StoreError::Missing`] without a floor: an insert creates a dropped collection again. Also if the `known` batch is
    /// gone, as after a restore of the collection.
    pub(super) async fn floor(&self, known: Option<Span>) -> Result<Floor, StoreError> {
        let ids = [FLOOR, known.map_or(FLOOR, |known| int(known.first))];
        // The floor comes last, so that it shows each cut that has deleted the batch.
        let find = doc! {
            "find": &*self.name, "filter": { "_id": { "$in": ids.to_vec() } }, "sort": { "_id": -1 },
            "projection": { "last": 1, "place": 1, "batch": 1 },
        };
        let mut found = self.connections.find(find).await?;
        let number = |document: &Document, field| self.connections.number(document, field);
        let Some(floor) = found.pop().filter(|last| number(last, "_id") == Ok(0)) else {
            let location = &self.connections.server.location;
            let name = &self.name;
            return Err(StoreError::Missing(format!(
                "MongoDB at {location} has no journal in the collection {name}"
            )));
        };
        let floor = Floor { place: number(&floor, "place")?, batch: number(&floor, "batch")? };
        let last = found.first().map(|batch| number(batch, "last")).transpose()?;
        match known {
            Some(known) if known.first >= floor.batch && last != Some(known.last) => {
                Err(StoreError::Missing(format!("{self} has lost the place {}", known.last)))
            }
            _ => Ok(floor),
        }
    }

    /// Raises the floor, unless it is higher.
    pub(super) async fn raise(&self, floor: Floor) -> Result<(), StoreError> {
        let raise = doc! { "$max": { "place": int(floor.place), "batch": int(floor.batch) } };
        let update =
            doc! { "update": &*self.name, "updates": [{ "q": { "_id": FLOOR }, "u": raise }] };
        self.connections.write(update).await?;
        Ok(())
    }

    /// Deletes the batches whose `_id` is below `place`.
    pub(super) async fn delete_below(&self, place: u64) -> Result<(), StoreError> {
        let filter = doc! { "_id": { "$gt": FLOOR, "$lt": int(place) } };
        let delete = doc! { "delete": &*self.name, "deletes": [{ "q": filter, "limit": 0 }] };
        self.connections.write(delete).await?;
        Ok(())
    }

    fn span(&self, batch: &Document) -> Result<Span, StoreError> {
        let number = |field| self.connections.number(batch, field);
        Ok(Span { first: number("_id")?, last: number("last")? })
    }
}

catga_host::format_as!(
    Display for Collection,
    |collection| "the collection {} at {}", collection.name, collection.connections.server.location
);

pub(super) fn binary(bytes: &Bytes) -> Bson {
    Bson::Binary(Binary { subtype: BinarySubtype::Generic, bytes: bytes.to_vec() })
}

pub(super) fn bytes(value: Bson) -> Option<Bytes> {
    match value {
        Bson::Binary(binary) => Some(binary.bytes.into()),
        _ => None,
    }
}
