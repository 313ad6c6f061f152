//! Request handling.

pub(super) mod dispatch;
pub(super) mod gateway;
pub(super) mod kv;
pub(super) mod response_quota;
