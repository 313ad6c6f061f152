//! The objects of the simulated store, and the S3 requests that an archive uses.

use std::collections::BTreeMap;
use std::time::Duration;

use super::http::{Request, Response};
use crate::machine;

pub const NAME: &str = "bucket";
/// Small, so that listings have several pages.
const PAGE: usize = 25;

struct Object {
    bytes: Vec<u8>,
    written: Duration,
}

#[derive(Default)]
pub struct Bucket {
    objects: BTreeMap<String, Object>,
    /// The time after a write for which another one of that object is refused.
    pub write_interval: Duration,
}

/// An error in the format of S3.
pub fn error(status: u16, code: &str) -> Response {
    Response::new(status, format!("<Error><Code>{code}</Code></Error>"))
}

/// The object that a request names; empty for the bucket itself.
pub fn key(request: &Request) -> &str {
    let in_bucket = request.path.trim_start_matches('/').strip_prefix(NAME);
    in_bucket.expect("the request is for the bucket").trim_start_matches('/')
}

impl Bucket {
    /// Carries out a request at this instant.
    pub fn apply(&mut self, request: &Request) -> Response {
        assert!(!request.headers.contains_key("range"), "the store has no range requests");
        match (request.method.as_str(), key(request)) {
            ("GET", "") => self.list(&request.query),
            ("POST", "") if request.query.contains_key("delete") => self.delete(&request.body),
            ("GET" | "HEAD", key) => self.get(key),
            ("PUT", key) => self.put(key, request),
            ("DELETE", key) => {
                self.objects.remove(key);
                Response::new(204, "")
            }
            (method, key) => panic!("the store does not support {method} of {key:?}"),
        }
    }

    fn get(&self, key: &str) -> Response {
        let Some(object) = self.objects.get(key) else { return error(404, "NoSuchKey") };
        Response { headers: object.headers(), ..Response::new(200, object.bytes.clone()) }
    }

    fn put(&mut self, key: &str, request: &Request) -> Response {
        let now = machine::elapsed();
        if let Some(existing) = self.objects.get(key) {
            if now < existing.written + self.write_interval {
                return error(429, "SlowDown");
            }
            if request.headers.contains_key("if-none-match") {
                return error(412, "PreconditionFailed");
            }
        }
        let object = Object { bytes: request.body.clone(), written: now };
        let headers = object.headers();
        self.objects.insert(key.to_owned(), object);
        Response { headers, ..Response::new(200, "") }
    }

    fn list(&self, query: &BTreeMap<String, String>) -> Response {
        assert!(!query.contains_key("delimiter"), "the store lists no common prefixes");
        let parameter = |name: &str| query.get(name).map_or("", String::as_str);
        let prefix = parameter("prefix");
        let after = parameter("start-after").max(parameter("continuation-token"));
        let is_listed = |key: &str| key.starts_with(prefix) && key > after;
        let page = Vec::from_iter(self.objects.iter().filter(|(key, _)| is_listed(key)).take(PAGE));
        let mut xml = String::new();
        for (key, object) in &page {
            xml += &format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T{}Z</LastModified></Contents>",
                object.bytes.len(),
                object.time_of_day()
            );
        }
        if let Some((last, _)) = page.get(PAGE - 1) {
            xml += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
        }
        Response::new(200, format!("<ListBucketResult>{xml}</ListBucketResult>"))
    }

    fn delete(&mut self, body: &[u8]) -> Response {
        let mut xml = String::new();
        for element in String::from_utf8_lossy(body).split("<Key>").skip(1) {
            let (key, _) = element.split_once("</Key>").unwrap();
            self.objects.remove(key);
            xml += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        Response::new(200, format!("<DeleteResult>{xml}</DeleteResult>"))
    }
}

impl Object {
    fn headers(&self) -> Vec<(&'static str, String)> {
        vec![
            ("etag", format!("\"{}\"", self.written.as_nanos())),
            ("last-modified", format!("Thu, 01 Jan 2026 {} GMT", self.time_of_day())),
        ]
    }

    /// A simulation begins at midnight, and ends within an hour.
    fn time_of_day(&self) -> String {
        let seconds = self.written.as_secs();
        format!("00:{:02}:{:02}", seconds / 60, seconds % 60)
    }
}
