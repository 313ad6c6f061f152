//! Turns the errors of an object store into ones that name the cause and the remedy.
//!
//! The library's errors quote URLs and response bodies, which can hold credentials. So none is passed on as text.

use kvcore_types::{Error, Kind};
use object_store::RetryError;
use object_store::client::HttpError;

use super::http::Unusable;

const ACCESS_REFUSED: &str = "the object store refuses access; check the credentials and their permissions (docs/reference/archive.md#credentials)";
const UNAVAILABLE: &str = "the object store is unavailable";

/// The codes with which S3 and its imitations refuse a request that is signed for another region.
const REGION_CODES: [&str; 3] =
    ["AuthorizationHeaderMalformed", "IllegalLocationConstraintException", "InvalidRegion"];
/// The codes, besides the statuses from 500 on, with which the deletion of a key fails for a while.
const PASSING_CODES: [&str; 7] = [
    "408",
    "429",
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
];

pub(super) fn explain(error: &object_store::Error) -> Error {
    let first: &(dyn std::error::Error + 'static) = error;
    let causes = || std::iter::successors(Some(first), |cause| cause.source());
    match causes().find_map(|cause| cause.downcast_ref::<Unusable>()) {
        Some(Unusable::NoCertificates) => return no_certificates(),
        Some(Unusable::WrongRegion(region)) => return wrong_region(region.as_deref()),
        None => {}
    }
    let response = causes().find_map(|cause| cause.downcast_ref::<RetryError>());
    let status = response.and_then(RetryError::status).map(|status| status.as_u16());
    let body = response.and_then(RetryError::body).unwrap_or_default();
    let code = element(body, "Code");
    if let Some(code) = code.filter(|code| REGION_CODES.contains(code)) {
        return wrong_region(element(body, "Region")).with("code", code);
    }
    // The transport's errors describe only the connection.
    let transport = causes().skip_while(|cause| !cause.is::<HttpError>()).last();
    let transport = transport.map(ToString::to_string);
    let (kind, message) = match (error, status) {
        (
            object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. },
            _,
        ) => (Kind::Conflict, "the object exists"),
        (object_store::Error::NotFound { .. }, _) | (_, Some(404)) => (Kind::NotFound, "not found"),
        (
            object_store::Error::PermissionDenied { .. }
            | object_store::Error::Unauthenticated { .. },
            _,
        )
        | (_, Some(401 | 403)) => (Kind::PermissionDenied, ACCESS_REFUSED),
        (_, Some(501)) => (
            Kind::Unsupported,
            "the object store does not support a request, such as a conditional write",
        ),
        (_, Some(429)) => (Kind::Unavailable, "the object store keeps limiting the request rate"),
        (_, Some(408 | 500..)) => (Kind::Unavailable, UNAVAILABLE),
        (_, Some(_)) => (
            Kind::InvalidArgument,
            "the object store refuses the request; check the region, the endpoint and the credentials",
        ),
        (_, None) if transport.as_ref().is_some_and(|cause| cause.contains("UnknownIssuer")) => (
            Kind::Unavailable,
            "none of the system's CA certificates has signed the object store's; check the endpoint, or name its CA in SSL_CERT_FILE",
        ),
        (_, None) => (
            Kind::Unavailable,
            "cannot reach the object store, or get credentials for it; check the endpoint, the region and the credentials (docs/reference/archive.md#credentials)",
        ),
    };
    let mut explained = Error::new(kind, message);
    if let Some(status) = status {
        explained = explained.with("status", status);
    }
    if let Some(code) = code {
        explained = explained.with("code", code);
    }
    match transport {
        Some(cause) => explained.because(cause),
        None => explained,
    }
}

/// S3 and Azure answer a bulk delete with success, and give each key's result in the body. The library has its code
/// only at the end of an error's text.
pub(super) fn explain_delete(error: &object_store::Error) -> Error {
    let text = error.to_string();
    let code = text.strip_suffix(')').and_then(|text| text.rsplit_once("(code: "));
    let (object_store::Error::Generic { .. }, Some((_, code))) = (error, code) else {
        return explain(error);
    };
    let explained = match code {
        _ if !is_plain(code) => return explain(error),
        "NoSuchKey" => Error::new(Kind::NotFound, "not found"),
        _ if code.starts_with('5') || PASSING_CODES.contains(&code) => {
            Error::new(Kind::Unavailable, UNAVAILABLE)
        }
        _ => Error::new(Kind::PermissionDenied, ACCESS_REFUSED),
    };
    explained.with("code", code)
}

/// For requests to which only a missing bucket gives that answer.
pub(super) fn no_bucket(error: Error) -> Error {
    if error.kind() != Kind::NotFound {
        return error;
    }
    Error::invalid_argument(
        "the bucket does not exist; check its name and the endpoint, or create it",
    )
    .because(error)
}

fn no_certificates() -> Error {
    Error::invalid_argument(
        "this system has no CA certificates to verify the object store with; install the package ca-certificates, or set SSL_CERT_FILE",
    )
}

fn wrong_region(region: Option<&str>) -> Error {
    let error = Error::invalid_argument(
        "the bucket is in another region; set AWS_REGION to the bucket's region",
    );
    match region.filter(|region| is_plain(region)) {
        Some(region) => error.with("bucket_region", region),
        None => error,
    }
}

/// The text of an element of a response, such as the code `NoSuchBucket`.
fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = body.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once(&format!("</{name}>"))?;
    is_plain(text).then_some(text)
}

/// Whether a text of the store's is safe to show.
fn is_plain(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
}

#[cfg(test)]
mod tests {
    use object_store::client::HttpErrorKind;

    use super::*;

    fn generic(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> object_store::Error {
        object_store::Error::Generic { store: "S3", source: source.into() }
    }

    #[test]
    fn only_a_plain_error_code_is_taken_from_a_response() {
        let body =
            "<Error><Code>InvalidAccessKeyId</Code><AWSAccessKeyId>key</AWSAccessKeyId></Error>";
        assert_eq!(element(body, "Code"), Some("InvalidAccessKeyId"));
        assert_eq!(element("<Code>sig=secret</Code>", "Code"), None);
        assert_eq!(element("<Code>", "Code"), None);
    }

    #[test]
    fn the_text_of_the_librarys_errors_is_dropped() {
        assert!(!explain(&generic("?sig=secret")).to_string().contains("secret"));
        assert!(!explain_delete(&generic("(code: sig=secret)")).to_string().contains("secret"));
    }

    #[test]
    fn a_refused_delete_is_told_from_one_that_may_pass() {
        for (code, kind) in [
            ("AccessDenied", Kind::PermissionDenied),
            ("403", Kind::PermissionDenied),
            ("SlowDown", Kind::Unavailable),
            ("503", Kind::Unavailable),
            ("NoSuchKey", Kind::NotFound),
        ] {
            let error = generic(format!("failed for key a: no (code: {code})"));
            assert_eq!(explain_delete(&error).kind(), kind, "{code}");
        }
    }

    #[test]
    fn missing_certificates_and_a_wrong_region_are_named() {
        for (cause, text) in [
            (Unusable::NoCertificates, "ca-certificates"),
            (Unusable::WrongRegion(Some("eu-west-1".into())), "bucket_region=`eu-west-1`"),
        ] {
            let error = explain(&generic(HttpError::new(HttpErrorKind::InvalidRequest, cause)));
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains(text), "{error}");
        }
    }
}
