use serde::Serialize;
use utoipa::ToSchema;

/// An event of a stream. Omits the metadata of the call that recorded it, which may belong to another caller.
#[derive(Serialize, ToSchema)]
#[schema(description = "An event of a stream")]
pub(crate) struct EventJson {
    /// Its place in the history, for `after` and `Last-Event-ID`.
    pub(crate) id: String,
    /// Its version in the stream, from 1.
    pub(crate) version: u64,
    #[schema(example = "order.placed")]
    pub(crate) name: String,
    /// When it was recorded.
    pub(crate) at: String,
}
