//! Catga's log in MongoDB.
