//! The C interface of MIT Kerberos (RFC 2744). The library is loaded at its first use, and never unloaded.

use super::KerberosError;
use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::{null, null_mut};
use std::sync::LazyLock;
use std::time::Duration;

type Outcome<T> = Result<T, KerberosError>;
/// An object of the library.
type Object = *mut c_void;
type Release = unsafe extern "C" fn(*mut u32, *mut Object) -> u32;

/// The `krb5_` functions are found in a library on which this one depends.
const FILE: &CStr = c"libgssapi_krb5.so.2";
const COMPLETE: u32 = 0;
const CONTINUE_NEEDED: u32 = 1;
/// `KRB5KRB_AP_ERR_REPEAT`
const REPLAY: u32 = 0x96c7_3a22;
/// Mutual authentication, sequence numbers and integrity.
const CONTEXT_FLAGS: u32 = 2 | 8 | 32;
/// 1.2.840.113554.1.2.2
const KERBEROS: &Oid = &Oid::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
/// 1.2.840.113554.1.2.2.1, for `name/instance@REALM`.
const PRINCIPAL_NAME: &Oid = &Oid::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01");
/// 1.2.840.113554.1.2.1.4, for `service@host`.
const SERVICE_NAME: &Oid = &Oid::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04");

#[repr(C)]
struct Buffer(usize, *const u8);
#[repr(C)]
struct Oid(u32, *const u8);
#[repr(C)]
struct OidSet(usize, *const Oid);
#[repr(C)]
struct StoreEntry(*const c_char, *const c_char);
#[repr(C)]
struct Store(u32, *const StoreEntry);

macro_rules! functions {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        #[derive(Debug)]
        struct Library {
            $($name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
        }

        fn load() -> Result<Library, String> {
            // SAFETY: the name ends with NUL.
            let file = found(unsafe { libc::dlopen(FILE.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) })?;
            Ok(Library {
                // SAFETY: the types are those in the headers of this version of the interface.
                $($name: unsafe {
                    let symbol = found(libc::dlsym(file, concat!(stringify!($name), "\0").as_ptr().cast()))?;
                    std::mem::transmute::<Object, unsafe extern "C" fn($($argument),*) $(-> $result)?>(symbol)
                },)*
            })
        }
    };
}

functions! {
    gss_import_name(*mut u32, *const Buffer, *const Oid, *mut Object) -> u32;
    gss_display_name(*mut u32, Object, *mut Buffer, *mut *const Oid) -> u32;
    gss_display_status(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer) -> u32;
    gss_acquire_cred_from(
        *mut u32, Object, u32, *const OidSet, c_int, *const Store, *mut Object, *mut Object, *mut u32
    ) -> u32;
    gss_init_sec_context(
        *mut u32, Object, *mut Object, Object, *const Oid, u32, u32, Object, *const Buffer, *mut *const Oid,
        *mut Buffer, *mut u32, *mut u32
    ) -> u32;
    gss_accept_sec_context(
        *mut u32, *mut Object, Object, *const Buffer, Object, *mut Object, *mut *const Oid, *mut Buffer,
        *mut u32, *mut u32, *mut Object
    ) -> u32;
    gss_wrap(*mut u32, Object, c_int, u32, *const Buffer, *mut c_int, *mut Buffer) -> u32;
    gss_unwrap(*mut u32, Object, *const Buffer, *mut Buffer, *mut c_int, *mut u32) -> u32;
    gss_release_buffer(*mut u32, *mut Buffer) -> u32;
    gss_release_name(*mut u32, *mut Object) -> u32;
    gss_release_cred(*mut u32, *mut Object) -> u32;
    gss_delete_sec_context(*mut u32, *mut Object, *mut Buffer) -> u32;
    krb5_init_context(*mut Object) -> i32;
    krb5_free_context(Object);
    krb5_get_default_realm(Object, *mut *mut c_char) -> i32;
    krb5_free_default_realm(Object, *mut c_char);
    krb5_cc_resolve(Object, *const c_char, *mut Object) -> i32;
    krb5_cc_destroy(Object, Object) -> i32;
}

/// A name or a credential.
#[derive(Debug)]
struct Owned(Object, Release);

#[derive(Debug)]
pub(super) struct GssCredential(Owned);

/// The name of a service on a host.
#[derive(Debug)]
pub(super) struct GssService(Owned);

/// One side of a login.
#[derive(Debug)]
pub(super) struct GssContext(Object, &'static Library);

// SAFETY: the library's objects are not bound to a thread, and these types are not `Sync`.
unsafe impl Send for Owned {}
// SAFETY: as above.
unsafe impl Send for GssContext {}

#[derive(Clone, Copy, Debug)]
pub(super) enum GssUsage {
    Initiate = 1,
    Accept = 2,
}

/// The result of a step of a client.
pub(super) struct GssProgress {
    pub token: Vec<u8>,
    pub is_complete: bool,
    /// The remaining lifetime of the ticket.
    pub lifetime: Duration,
}

fn library() -> Outcome<&'static Library> {
    static LIBRARY: LazyLock<Result<Library, String>> = LazyLock::new(load);
    LIBRARY.as_ref().map_err(|why| KerberosError::NoLibrary(why.clone()))
}

/// Checks the result of `dlopen` or `dlsym`.
fn found(address: Object) -> Result<Object, String> {
    if !address.is_null() {
        return Ok(address);
    }
    // SAFETY: the text stays valid until this thread calls the loader again.
    let why =
        unsafe { libc::dlerror().as_ref().map(|why| CStr::from_ptr(why).to_string_lossy().into_owned()) };
    Err(why.unwrap_or_default())
}

impl Oid {
    const fn of(bytes: &'static [u8]) -> Oid {
        Oid(bytes.len() as u32, bytes.as_ptr())
    }
}

impl Buffer {
    fn of(bytes: &[u8]) -> Buffer {
        Buffer(bytes.len(), bytes.as_ptr())
    }
}

impl Library {
    /// Calls a function with places for its minor status and its output. Returns the major status and the output.
    fn call(&self, function: impl FnOnce(*mut u32, *mut Buffer) -> u32) -> Outcome<(u32, Vec<u8>)> {
        let (mut minor, mut output) = (0, Buffer(0, null()));
        let major = function(&mut minor, &mut output);
        let output = self.take(output);
        match (major, minor) {
            (COMPLETE | CONTINUE_NEEDED, _) => Ok((major, output)),
            (_, REPLAY) => Err(KerberosError::Replay),
            _ => Err(KerberosError::Other(self.describe(major, minor))),
        }
    }

    /// Copies and releases a buffer that the library has filled, or left empty.
    fn take(&self, mut buffer: Buffer) -> Vec<u8> {
        if buffer.1.is_null() {
            return vec![];
        }
        // SAFETY: the library has allocated this many bytes.
        unsafe {
            let bytes = std::slice::from_raw_parts(buffer.1, buffer.0).to_vec();
            (self.gss_release_buffer)(&mut 0, &mut buffer);
            bytes
        }
    }

    /// Must run on the thread of the failed call, which has the details.
    fn describe(&self, major: u32, minor: u32) -> String {
        let text = |status, kind| {
            let mut text = Buffer(0, null());
            // SAFETY: all pointers are valid during the call.
            unsafe { (self.gss_display_status)(&mut 0, status, kind, KERBEROS, &mut 0, &mut text) };
            // A client can choose parts of the text, such as the service in its ticket.
            String::from_utf8_lossy(&self.take(text)).replace(char::is_control, "")
        };
        let detail = Some(text(minor, 2)).filter(|text| minor != 0 && !["", "Success"].contains(&&**text));
        detail.unwrap_or_else(|| text(major, 1))
    }

    fn name(&self, text: &str, kind: &'static Oid) -> Outcome<Owned> {
        let (text, mut name) = (Buffer::of(text.as_bytes()), Owned(null_mut(), self.gss_release_name));
        // SAFETY: all pointers are valid during the call.
        self.call(|minor, _| unsafe { (self.gss_import_name)(minor, &text, kind, &mut name.0) })?;
        Ok(name)
    }

    /// `None` if the Kerberos configuration is invalid.
    fn with_context<T>(&self, work: impl FnOnce(Object) -> T) -> Option<T> {
        let mut context = null_mut();
        // SAFETY: the pointer is valid during the call.
        let done = (unsafe { (self.krb5_init_context)(&mut context) } == 0).then(|| work(context))?;
        // SAFETY: the context is no longer used.
        unsafe { (self.krb5_free_context)(context) };
        Some(done)
    }
}

pub(super) fn require() -> Outcome<()> {
    library().map(drop)
}

pub(super) fn has_valid_configuration() -> bool {
    library().is_ok_and(|library| library.with_context(|_| ()).is_some())
}

pub(super) fn default_realm() -> Option<String> {
    let library = library().ok()?;
    // SAFETY: after a success, `realm` is a text that ends with NUL.
    library.with_context(|context| unsafe {
        let mut realm = null_mut();
        ((library.krb5_get_default_realm)(context, &mut realm) == 0).then(|| {
            let text = CStr::from_ptr(realm).to_string_lossy().into_owned();
            (library.krb5_free_default_realm)(context, realm);
            text
        })
    })?
}

/// Frees the tickets of a cache in memory, which would otherwise last as long as the process.
pub(super) fn destroy_cache(name: &str) {
    let (Ok(library), Ok(name)) = (library(), CString::new(name)) else { return };
    // SAFETY: the handle is used only after a success, and the second call closes it.
    library.with_context(|context| unsafe {
        let mut cache = null_mut();
        if (library.krb5_cc_resolve)(context, name.as_ptr(), &mut cache) == 0 {
            (library.krb5_cc_destroy)(context, cache);
        }
    });
}

impl GssCredential {
    /// `store` names keytabs and caches, in place of environment variables. Also returns the remaining lifetime.
    pub fn acquire(
        usage: GssUsage,
        principal: Option<&str>,
        store: &[(&CStr, &str)],
    ) -> Outcome<(GssCredential, Duration)> {
        let library = library()?;
        let name = principal.map(|principal| library.name(principal, PRINCIPAL_NAME)).transpose()?;
        let values = store.iter().map(|(_, value)| CString::new(*value)).collect::<Result<Vec<_>, _>>();
        let values = values.map_err(|error| KerberosError::Other(error.to_string()))?;
        let entries =
            store.iter().zip(&values).map(|((key, _), value)| StoreEntry(key.as_ptr(), value.as_ptr()));
        let entries = Vec::from_iter(entries);
        let (mut credential, mut seconds) = (Owned(null_mut(), library.gss_release_cred), 0);
        // SAFETY: all pointers are valid during the call, or optional.
        library.call(|minor, _| unsafe {
            (library.gss_acquire_cred_from)(
                minor,
                name.as_ref().map_or(null_mut(), |name| name.0),
                u32::MAX,
                // Other mechanisms of the library, such as SPNEGO, are refused.
                &OidSet(1, KERBEROS),
                usage as c_int,
                &Store(entries.len() as u32, entries.as_ptr()),
                &mut credential.0,
                null_mut(),
                &mut seconds,
            )
        })?;
        Ok((GssCredential(credential), Duration::from_secs(seconds.into())))
    }
}

impl GssService {
    pub fn new(service: &str, host: &str) -> Outcome<GssService> {
        library()?.name(&format!("{service}@{host}"), SERVICE_NAME).map(GssService)
    }
}

impl GssContext {
    pub fn new() -> Outcome<GssContext> {
        Ok(GssContext(null_mut(), library()?))
    }

    /// A step of the client. `received` is empty at first.
    pub(crate) fn initiate(
        &mut self,
        own: &GssCredential,
        to: &GssService,
        received: &[u8],
    ) -> Outcome<GssProgress> {
        let (library, mut seconds) = (self.1, 0);
        // SAFETY: all pointers are valid during the call, or optional.
        let (major, token) = library.call(|minor, output| unsafe {
            (library.gss_init_sec_context)(
                minor,
                own.0.0,
                &mut self.0,
                to.0.0,
                KERBEROS,
                CONTEXT_FLAGS,
                0,
                null_mut(),
                &Buffer::of(received),
                null_mut(),
                output,
                null_mut(),
                &mut seconds,
            )
        })?;
        Ok(GssProgress {
            token,
            is_complete: major == COMPLETE,
            lifetime: Duration::from_secs(seconds.into()),
        })
    }

    /// Validates the first token of a client. Returns its principal, and the response, which may be empty.
    pub fn accept(&mut self, own: &GssCredential, token: &[u8]) -> Outcome<(String, Vec<u8>)> {
        let library = self.1;
        let mut client = Owned(null_mut(), library.gss_release_name);
        // SAFETY: all pointers are valid during the call, or optional.
        let (major, response) = library.call(|minor, output| unsafe {
            (library.gss_accept_sec_context)(
                minor,
                &mut self.0,
                own.0.0,
                &Buffer::of(token),
                null_mut(),
                &mut client.0,
                null_mut(),
                output,
                null_mut(),
                null_mut(),
                null_mut(),
            )
        })?;
        if major != COMPLETE {
            return Err(KerberosError::Other("the token does not complete a Kerberos login".into()));
        }
        // SAFETY: a complete context has set the name.
        let (_, name) = library.call(|minor, output| unsafe {
            (library.gss_display_name)(minor, client.0, output, null_mut())
        })?;
        let name =
            String::from_utf8(name).map_err(|_| KerberosError::Other("the principal is not UTF-8".into()))?;
        Ok((name, response))
    }

    /// Signs a message without encrypting it.
    pub fn sign(&mut self, message: &[u8]) -> Outcome<Vec<u8>> {
        // SAFETY: all pointers are valid during the call, or optional.
        let signed = self.1.call(|minor, output| unsafe {
            (self.1.gss_wrap)(minor, self.0, 0, 0, &Buffer::of(message), null_mut(), output)
        });
        Ok(signed?.1)
    }

    /// Returns the message in a signed token.
    pub fn verify(&mut self, token: &[u8]) -> Outcome<Vec<u8>> {
        // Some versions of the library rearrange the token in place.
        let mut token = token.to_vec();
        let token = Buffer(token.len(), token.as_mut_ptr());
        // SAFETY: all pointers are valid during the call, or optional.
        let verified = self.1.call(|minor, output| unsafe {
            (self.1.gss_unwrap)(minor, self.0, &token, output, null_mut(), null_mut())
        });
        Ok(verified?.1)
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        // SAFETY: the function belongs to this kind of object, and accepts null.
        unsafe { (self.1)(&mut 0, &mut self.0) };
    }
}

impl Drop for GssContext {
    fn drop(&mut self) {
        // SAFETY: the function accepts a null context.
        unsafe { (self.1.gss_delete_sec_context)(&mut 0, &mut self.0, null_mut()) };
    }
}
