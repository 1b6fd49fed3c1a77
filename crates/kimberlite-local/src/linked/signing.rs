//! The address parameter `signing_key_file`.

use kimberlite_engine::KeySource;
use kimberlite_proof::Signer;
use kimberlite_wire::Error;

use crate::options::EmbeddedAddress;

/// Reads the keys before the database is opened, so that a mistake creates nothing. `None` leaves
/// the keys of a database that is already open unchanged.
pub(super) fn load_keys(
    address: &EmbeddedAddress,
    source: Option<KeySource>,
) -> Result<Option<Vec<Signer>>, Error> {
    let Some(source) = source else { return Ok(None) };
    match address {
        // It never signs, so it needs no access to the keys.
        EmbeddedAddress::ReadOnlyFolder(_) => return Ok(None),
        EmbeddedAddress::Folder(directory) => source.check_outside(directory)?,
        EmbeddedAddress::PrivateMemory | EmbeddedAddress::SharedMemory(_) => {}
    }
    let keys = source.read().and_then(|text| Signer::parse_list(&text));
    keys.map(Some).map_err(|e| e.with_context("signing_key_file"))
}
