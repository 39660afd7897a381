//! The ports of Catga's bridges to message brokers.
