//! Logs in real replica sets of MongoDB.
