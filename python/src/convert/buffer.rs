//! Zero-copy transfer of large values in both directions. Uses `unsafe`.
//!
//! A large value is not copied on put if it is immutable: `bytes` or a view of `bytes`. The library keeps a reference
//! until the write completes, and releases it without waiting for the GIL. Mutable buffers are copied.

#![allow(unsafe_code, reason = "implements Python's buffer protocol")]

use std::ffi::c_int;

use kvcore::api::Bytes;
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyBufferError;
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyMemoryView};

/// The size from which keeping a reference is cheaper than copying.
const ZERO_COPY_THRESHOLD: usize = 32 << 10;

/// Converts a `bytes` object, without a copy if it is large.
pub fn from_bytes(arg: &Bound<'_, PyBytes>) -> Bytes {
    match arg.as_bytes().len() {
        ZERO_COPY_THRESHOLD.. => Bytes::from_owner(PyBackedBytes::from(arg.clone())),
        _ => Bytes::copy_from_slice(arg.as_bytes()),
    }
}

/// The bytes of a buffer with any item type and shape, in C order. None if the object has no buffer, or one that
/// holds references to Python objects.
///
/// # Errors
/// `BufferError` if it cannot be copied.
pub fn contents(arg: &Bound<'_, PyAny>) -> PyResult<Option<Bytes>> {
    if let Ok(buffer) = PyBuffer::<u8>::get(arg) {
        return from_buffer(arg, &buffer).map(Some);
    }
    let source = match PyMemoryView::from(arg) {
        Ok(view) if has_objects(&view.getattr("format")?.extract::<String>()?) => return Ok(None),
        Ok(view) => view.into_any(),
        Err(_) if is_plain_array(arg) => arg.clone(),
        Err(_) => return Ok(None),
    };
    Ok(Some(from_bytes(source.call_method0("tobytes")?.cast::<PyBytes>()?)))
}

/// Whether a buffer format has the type code for objects. Field names are between colons.
fn has_objects(format: &str) -> bool {
    format.split(':').step_by(2).any(|codes| codes.contains('O'))
}

/// Recognizes numpy arrays whose type has no buffer format, such as `datetime64`.
fn is_plain_array(arg: &Bound<'_, PyAny>) -> bool {
    let has_objects = || arg.getattr("dtype")?.getattr("hasobject")?.is_truthy();
    matches!(has_objects(), Ok(false)) && matches!(arg.hasattr("tobytes"), Ok(true))
}

/// Converts a byte buffer, without a copy if it is a large slice of a `bytes` object.
fn from_buffer(arg: &Bound<'_, PyAny>, buffer: &PyBuffer<u8>) -> PyResult<Bytes> {
    let length = buffer.len_bytes();
    if length >= ZERO_COPY_THRESHOLD
        && buffer.is_c_contiguous()
        && let Ok(view) = arg.cast::<PyMemoryView>()
        && let Ok(whole) = view.getattr("obj")?.cast_into::<PyBytes>()
    {
        let offset = buffer.buf_ptr().addr().checked_sub(whole.as_bytes().as_ptr().addr());
        let part = offset.and_then(|offset| Some(offset..offset.checked_add(length)?));
        if let Some(part) = part.filter(|part| part.end <= whole.as_bytes().len()) {
            return Ok(Bytes::from_owner(PyBackedBytes::from(whole)).slice(part));
        }
    }
    Ok(Bytes::from(buffer.to_vec(arg.py())?))
}

/// Exposes a value through the buffer protocol.
#[pyclass(frozen, module = "distkv._native")]
struct Value(Bytes);

#[pymethods]
impl Value {
    // SAFETY: Python passes a `view` to fill in. It needs no cleanup, so there is no `__releasebuffer__`.
    unsafe fn __getbuffer__(
        slf: &Bound<'_, Self>,
        view: *mut ffi::Py_buffer,
        flags: c_int,
    ) -> PyResult<()> {
        let bytes = &slf.get().0;
        let length = ffi::Py_ssize_t::try_from(bytes.len())
            .map_err(|_| PyBufferError::new_err("the value is too large for a memoryview"))?;
        let start = bytes.as_ptr().cast_mut().cast();
        // SAFETY: `view` comes from Python. The bytes neither move nor change while `slf` is alive, and the view holds a
        // reference to `slf`. The view is read-only.
        let filled = unsafe { ffi::PyBuffer_FillInfo(view, slf.as_ptr(), start, length, 1, flags) };
        if filled == 0 { Ok(()) } else { Err(PyErr::fetch(slf.py())) }
    }
}

/// A read-only, zero-copy view of a value.
///
/// # Errors
/// `MemoryError`.
pub fn view<'py>(py: Python<'py>, value: Bytes) -> PyResult<Bound<'py, PyMemoryView>> {
    PyMemoryView::from(Bound::new(py, Value(value))?.as_any())
}
