//! Zero-copy transfer of large values in both directions. Uses `unsafe`.
//!
//! A large value is not copied on put if it is immutable: `bytes` or a view of `bytes`. The library keeps a reference
//! until the write completes, and releases it without waiting for the GIL. Mutable buffers are copied.

#![allow(unsafe_code, reason = "fills in the struct by which Python looks at memory")]

use std::ffi::c_int;

use kvcore::api::Bytes;
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyBufferError;
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyMemoryView};

/// From how many bytes on holding on to an object costs less than a copy.
const LARGE: usize = 32 << 10;

/// What is in a `bytes` object: the object's own memory if it is large, else a copy.
pub fn of_bytes(given: &Bound<'_, PyBytes>) -> Bytes {
    match given.as_bytes().len() {
        LARGE.. => Bytes::from_owner(PyBackedBytes::from(given.clone())),
        _ => Bytes::copy_from_slice(given.as_bytes()),
    }
}

/// The bytes of a buffer with any item type and shape, in C order. None if the object has no buffer, or one that
/// holds references to Python objects.
///
/// # Errors
/// `BufferError` if it cannot be copied.
pub fn contents(given: &Bound<'_, PyAny>) -> PyResult<Option<Bytes>> {
    if let Ok(buffer) = PyBuffer::<u8>::get(given) {
        return of_buffer(given, &buffer).map(Some);
    }
    let source = match PyMemoryView::from(given) {
        Ok(view) if has_objects(&view.getattr("format")?.extract::<String>()?) => return Ok(None),
        Ok(view) => view.into_any(),
        Err(_) if is_plain_array(given) => given.clone(),
        Err(_) => return Ok(None),
    };
    Ok(Some(of_bytes(source.call_method0("tobytes")?.cast::<PyBytes>()?)))
}

/// Whether a buffer format has the type code for objects. Field names are between colons.
fn has_objects(format: &str) -> bool {
    format.split(':').step_by(2).any(|codes| codes.contains('O'))
}

/// Recognizes numpy arrays whose type has no buffer format, such as `datetime64`.
fn is_plain_array(given: &Bound<'_, PyAny>) -> bool {
    let has_objects = || given.getattr("dtype")?.getattr("hasobject")?.is_truthy();
    matches!(has_objects(), Ok(false)) && matches!(given.hasattr("tobytes"), Ok(true))
}

/// What is in a buffer of bytes: the memory itself if it is a large part of a `bytes` object, else a copy.
fn of_buffer(given: &Bound<'_, PyAny>, buffer: &PyBuffer<u8>) -> PyResult<Bytes> {
    let length = buffer.len_bytes();
    if length >= LARGE
        && buffer.is_c_contiguous()
        && let Ok(view) = given.cast::<PyMemoryView>()
        && let Ok(whole) = view.getattr("obj")?.cast_into::<PyBytes>()
    {
        let offset = buffer.buf_ptr().addr().checked_sub(whole.as_bytes().as_ptr().addr());
        let part = offset.and_then(|offset| Some(offset..offset.checked_add(length)?));
        if let Some(part) = part.filter(|part| part.end <= whole.as_bytes().len()) {
            return Ok(Bytes::from_owner(PyBackedBytes::from(whole)).slice(part));
        }
    }
    Ok(Bytes::from(buffer.to_vec(given.py())?))
}

/// A value that Python looks at where it is.
#[pyclass(frozen, module = "distkv._native")]
struct Value(Bytes);

#[pymethods]
impl Value {
    // SAFETY: Python calls this with a `view` to fill in, and asks for the end of none, since there is nothing to be done.
    unsafe fn __getbuffer__(
        slf: &Bound<'_, Self>,
        view: *mut ffi::Py_buffer,
        flags: c_int,
    ) -> PyResult<()> {
        let bytes = &slf.get().0;
        let length = ffi::Py_ssize_t::try_from(bytes.len())
            .map_err(|_| PyBufferError::new_err("the value is too large for a memoryview"))?;
        let start = bytes.as_ptr().cast_mut().cast();
        // SAFETY: `view` is Python's. The bytes lie where they are, unchanged, for as long as `slf` is there, and the
        // view holds on to that. Nobody writes to them: the view is for reading only.
        let filled = unsafe { ffi::PyBuffer_FillInfo(view, slf.as_ptr(), start, length, 1, flags) };
        if filled == 0 { Ok(()) } else { Err(PyErr::fetch(slf.py())) }
    }
}

/// A view of a value, for reading, without a copy.
///
/// # Errors
/// `MemoryError`.
pub fn view<'py>(py: Python<'py>, value: Bytes) -> PyResult<Bound<'py, PyMemoryView>> {
    PyMemoryView::from(Bound::new(py, Value(value))?.as_any())
}
