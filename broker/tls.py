"""Build TLS contexts for broker connections, and explain certificate errors in one line.

Each error names the file or broker, the problem and the expected value. Certificate errors are permanent, so
they are never retried.
"""

import asyncio
import datetime
import functools
import os
import ssl
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.broker.transport import BadCertificate, OutOfDateCertificate

if TYPE_CHECKING:
    from vicinal.broker.transport import Address

# Maps the text of an OpenSSL alert to an explanation for the user. A broker sends these alerts if the client
# certificate is missing or rejected.
_ALERTS = {
    "certificate required": "the broker asks for a client certificate and got none",
    "certificate expired": "the broker refuses the client certificate {cert}: it has expired",
    "certificate revoked": "the broker refuses the client certificate {cert}: it was revoked",
    "certificate unknown": "the broker refuses the client certificate {cert}",
    "bad certificate": "the broker refuses the client certificate {cert}",
    "unknown ca": "the broker refuses the client certificate {cert}: its issuer is unknown",
    "handshake failure": "the broker refuses the handshake; it may ask for a client certificate",
}
# The OpenSSL X509_V_ERR_* codes for an unknown certificate authority.
_UNKNOWN_CA_CODES = {2, 18, 19, 20, 21}
# The hint shown when the broker closes a connection without replying. It is needed because the TLS alert that
# gives the real reason is often lost.
DISCONNECT_HINT = (
    "; a broker hangs up like this if the port does not speak TLS or if it wants a client certificate (cert "
    "and key) and received none"
)
_OUT_OF_DATE_CODES = (9, 10)  # OpenSSL's codes for a certificate that is not yet valid, or has expired
_CERTIFICATE = "-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----"
_SEQUENCE = 0x30  # the DER tag of a sequence
_UTC_TIME = 0x17  # the DER tag of a time with a two-digit year


def context(address: Address) -> ssl.SSLContext:
    """Return the TLS context for a broker, with the trusted authority and any client certificate.

    Raises:
        BadCertificate: naming the file that cannot be used.
    """
    files = {"ca": address.ca, "cert": address.cert, "key": address.key}
    stamps = tuple(_file_stamp(name, path) for name, path in files.items() if path is not None)
    return _build_context(address.ca, address.cert, address.key, stamps)


# Cache contexts, so that a process with many connections rereads certificate files only if they change.
@functools.lru_cache(maxsize=8)
def _build_context(
    ca: str | None, cert: str | None, key: str | None, stamps: tuple[int, ...]
) -> ssl.SSLContext:
    try:
        tls_context = ssl.create_default_context(cafile=ca)
    except ssl.SSLError:
        raise BadCertificate(f"ca = {ca}: holds no certificate; expected PEM") from None
    if ca is not None:
        # Accept certificates made by `openssl req -x509`, which lack extensions that Python 3.13's strict
        # mode requires. Those extensions guard against third-party certificate authorities, but here the user
        # has chosen the authority.
        tls_context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if cert is not None:
        try:
            # Without a password callback, OpenSSL would prompt on the terminal.
            tls_context.load_cert_chain(cert, key, password=lambda: b"")
        except ssl.SSLError as error:
            if error.reason == "KEY_VALUES_MISMATCH":
                raise BadCertificate(f"key = {key}: is not the private key of cert = {cert}") from None
            raise BadCertificate(
                f"cert = {cert}, key = {key}: not a certificate and its private key; expected PEM, and no "
                "passphrase"
            ) from None
        begin, end = _certificate_validity_period(Path(cert).read_text("ascii", "replace"))
        today = datetime.datetime.now(datetime.UTC)
        if not begin <= today <= end:
            raise BadCertificate(
                f"cert = {cert}: valid from {begin:%Y-%m-%d %H:%M} to {end:%Y-%m-%d %H:%M} UTC; expected a "
                "certificate that is valid today"
            )
    return tls_context


def explain_tls_error(error: BaseException | str, address: Address) -> BadCertificate | None:
    """Translate a TLS failure into a readable BadCertificate. Return None for other errors."""
    if isinstance(error, ssl.SSLCertVerificationError):
        kind = OutOfDateCertificate if error.verify_code in _OUT_OF_DATE_CODES else BadCertificate
        return kind(f"{address}: {_explain_verification_error(error, address)}")
    text = str(error).lower().replace("_", " ")
    if "wrong version number" in text or "record layer failure" in text:
        return BadCertificate(f"{address}: does not speak TLS; expected a TLS port, or mqtt:// for this one")
    for alert, template in _ALERTS.items():
        if f"alert {alert}" in text:
            explanation = template.format(cert=address.cert or "(none was given)")
            return BadCertificate(
                f"{address}: {explanation}; expected one that it accepts, with cert and key"
            )
    if isinstance(error, ssl.SSLError) and "certificate" in text:
        return BadCertificate(f"{address}: {error.reason or error}")
    return None


async def raise_if_certificate_refused(address: Address, timeout: float) -> None:
    """Raise ``BadCertificate`` if a broker answers a handshake with an alert within ``timeout`` seconds.

    In TLS 1.3, that alert comes after the handshake. An MQTT client has written by then, and often gets only
    a reset. This connection writes nothing.
    """
    try:
        async with asyncio.timeout(timeout):
            reader, writer = await asyncio.open_connection(address.host, address.port, ssl=context(address))
            try:
                await reader.read(1)
            finally:
                writer.transport.abort()
    except OSError as error:  # this includes the timeout
        if (refusal := explain_tls_error(error, address)) is not None:
            raise refusal from None


def _explain_verification_error(error: ssl.SSLCertVerificationError, address: Address) -> str:
    message = error.verify_message.rstrip(".")
    authority = f"ca = {address.ca}" if address.ca is not None else "an authority that this system trusts"
    if error.verify_code in _UNKNOWN_CA_CODES:
        hint = "" if address.ca is not None else "; name its authority with ca"
        return f"the broker's certificate is not signed by {authority}: {message}{hint}"
    if "mismatch" in message.lower():
        return f"the broker's certificate is for another name ({message}); expected one for {address.host!r}"
    if error.verify_code in _OUT_OF_DATE_CODES:
        now = f"{datetime.datetime.now(datetime.UTC):%Y-%m-%d %H:%M} UTC"
        problem = f"the broker's certificate, or that of its authority, cannot be used today: {message}"
        return f"{problem}; this machine's time is {now}"
    return f"the broker's certificate is refused: {message}; expected one signed by {authority}"


def _file_stamp(name: str, path: str) -> int:
    try:
        with Path(path).open("rb") as file:
            return os.fstat(file.fileno()).st_mtime_ns
    except OSError as error:
        raise BadCertificate(f"{name} = {path}: {error.strerror}; expected a PEM file") from None


def _certificate_validity_period(pem: str) -> tuple[datetime.datetime, datetime.datetime]:
    """Return the validity period of the first certificate in a PEM file that OpenSSL has already loaded.

    Python's ``ssl`` module exposes this only for a peer's certificate. RFC 5280, section 4.1: Certificate ::=
    SEQUENCE { SEQUENCE { [0] version, serial, algorithm, issuer, SEQUENCE { from, until }, ... } ... }.
    """
    begin, end = _CERTIFICATE
    der = ssl.PEM_cert_to_DER_cert(begin + pem.partition(begin)[2].partition(end)[0] + end)
    inside = _split_der_values(_split_der_values(der)[0][1])[0][1]
    # A certificate's validity period is its third DER field of type SEQUENCE, after the algorithm and the
    # issuer. The version and the serial number have other types.
    times = _split_der_values([value for tag, value in _split_der_values(inside) if tag == _SEQUENCE][2])
    first, last = (_parse_der_time(tag, value.decode("ascii")) for tag, value in times)
    return first, last


def _parse_der_time(tag: int, text: str) -> datetime.datetime:
    if tag == _UTC_TIME:  # a two-digit year means 1950 to 2049
        text = ("20" if int(text[:2]) < 50 else "19") + text
    return datetime.datetime.strptime(text, "%Y%m%d%H%M%SZ").replace(tzinfo=datetime.UTC)


def _split_der_values(der: bytes) -> list[tuple[int, bytes]]:
    """Split concatenated DER values into (tag, content) pairs."""
    values, offset = [], 0
    while offset < len(der):
        tag, size = der[offset], der[offset + 1]
        offset += 2
        if size & 0x80:
            width = size & 0x7F
            size, offset = int.from_bytes(der[offset : offset + width], "big"), offset + width
        values.append((tag, der[offset : offset + size]))
        offset += size
    return values
