//! The methods of `distkv.Client` that administer users, roles and tokens.

use kvcore::api::{AccessChange, Permission};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;

use crate::argument;
use crate::client::{Client, object};
use crate::convert;
use crate::errors::{guard, raise};

impl Client {
    fn change_access<'py>(
        &self,
        py: Python<'py>,
        change: AccessChange,
        timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let options = convert::options(py, timeout)?;
        self.call(py, move |client| client.change_access(change, options), |py, ()| Ok(py.None()))
    }
}

#[pymethods]
impl Client {
    /// Creates a user without roles. Adding an existing user is not an error.
    #[pyo3(signature = (user, *, timeout=None))]
    fn add_user<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::user)] user: String,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.change_access(py, AccessChange::AddUser { user }, timeout))
    }

    /// Removes a user and its tokens. NotFoundError if there is no such user.
    #[pyo3(signature = (user, *, timeout=None))]
    fn remove_user<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::user)] user: String,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.change_access(py, AccessChange::RemoveUser { user }, timeout))
    }

    /// Creates a role without grants. Adding an existing role is not an error.
    #[pyo3(signature = (role, *, timeout=None))]
    fn add_role<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::role)] role: String,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.change_access(py, AccessChange::AddRole { role }, timeout))
    }

    /// Removes a role, also from its users. NotFoundError if there is no such role.
    #[pyo3(signature = (role, *, timeout=None))]
    fn remove_role<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::role)] role: String,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.change_access(py, AccessChange::RemoveRole { role }, timeout))
    }

    /// Gives a role to a user. The built-in role `admin` allows everything.
    #[pyo3(signature = (user, role, *, timeout=None))]
    fn grant_role<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::user)] user: String,
        #[pyo3(from_py_with = argument::role)] role: String,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.change_access(py, AccessChange::GrantRole { user, role }, timeout))
    }

    /// Takes a role from a user.
    #[pyo3(signature = (user, role, *, timeout=None))]
    fn revoke_role<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::user)] user: String,
        #[pyo3(from_py_with = argument::role)] role: String,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.change_access(py, AccessChange::RevokeRole { user, role }, timeout))
    }

    /// Sets a role's permission on a key prefix: `read`, `write` or `readwrite`. An empty prefix covers all keys.
    #[pyo3(signature = (role, prefix, permission, *, timeout=None))]
    fn grant_prefix<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::role)] role: String,
        prefix: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::permission)] permission: &str,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let prefix = convert::bytes("prefix", prefix)?.to_vec();
            let permission = raise(py, permission.parse::<Permission>())?;
            self.change_access(py, AccessChange::GrantPrefix { role, prefix, permission }, timeout)
        })
    }

    /// Removes a role's grant on exactly this prefix.
    #[pyo3(signature = (role, prefix, *, timeout=None))]
    fn revoke_prefix<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::role)] role: String,
        prefix: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let prefix = convert::bytes("prefix", prefix)?.to_vec();
            self.change_access(py, AccessChange::RevokePrefix { role, prefix }, timeout)
        })
    }

    /// Returns a new token for a user. Only its hash is stored, so it cannot be shown again.
    #[pyo3(signature = (user, *, timeout=None))]
    fn create_token<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::user)] user: &str,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            self.call(
                py,
                move |client| client.create_token(user, options),
                |py, token| token.into_py_any(py),
            )
        })
    }

    /// Revokes a token, given its id from `access_list` or the token itself.
    #[pyo3(signature = (id, *, timeout=None))]
    fn revoke_token<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::id)] id: String,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.change_access(py, AccessChange::RevokeToken { id }, timeout))
    }

    /// Returns all users and roles.
    #[pyo3(signature = (*, timeout=None))]
    fn access_list<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            let show = |py: Python<'_>, list| object(py, convert::record(py, "AccessList", &list)?);
            self.call(py, move |client| client.access_list(options), show)
        })
    }
}
