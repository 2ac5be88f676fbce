"""A throwaway certificate authority for one deployment.

The authority's private key would allow impersonating the broker and is not needed after signing, so it is
never written to disk. Renewing certificates creates a new authority.
"""

import datetime
import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._base.system.installation import install_extra_command
from vicinal.errors import UserError

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

# A machine without a battery or a time server believes that it is 1970.
_VALID_FROM = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


def read_expiry(certificate: bytes) -> datetime.datetime:
    """Return the end of a certificate in PEM format."""
    from cryptography import x509

    end: datetime.datetime = x509.load_pem_x509_certificate(certificate).not_valid_after_utc
    return end


def has_expired(certificate: bytes) -> bool:
    """Return whether a certificate in PEM format is past its end, by this machine's clock."""
    return read_expiry(certificate) < datetime.datetime.now(datetime.UTC)


def list_hosts(certificate: bytes) -> list[str]:
    """Return the host names and IP addresses for which a server's certificate in PEM format was issued."""
    from cryptography import x509

    extensions = x509.load_pem_x509_certificate(certificate).extensions
    return [str(name.value) for name in extensions.get_extension_for_class(x509.SubjectAlternativeName).value]


@dataclass(frozen=True, slots=True)
class IssuedCertificate:
    """A certificate and its private key, in PEM format."""

    certificate: bytes
    key: bytes


class CertificateAuthority:
    """A certificate authority whose private key exists only in memory.

    Args:
        name: the authority's common name.
        days: the validity period of its own certificate and of those it issues.
        now: the start of the validity period, for tests. By default it starts in 1970, and the days count
            from now.
    Attributes:
        certificate: the CA certificate that clients must trust, in PEM format.
    Raises:
        UserError: if the package ``cryptography`` is not installed.
    """

    def __init__(self, name: str, days: int, now: datetime.datetime | None = None) -> None:
        # cryptography is optional; it comes with the `compose` extra.
        try:
            from cryptography import x509
            from cryptography.hazmat.primitives import hashes, serialization
            from cryptography.hazmat.primitives.asymmetric import ec
        except ImportError:
            raise UserError(
                f"certificates need the package cryptography: {install_extra_command('compose')}"
            ) from None
        self._x509 = x509
        self._hashes = hashes
        self._serialization = serialization
        self._ec = ec
        start = now if now is not None else datetime.datetime.now(datetime.UTC)
        self._from = _VALID_FROM if now is None else now
        self._until = start + datetime.timedelta(days=days)
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = self._subject_name(name)
        usage = self._key_usage(key_cert_sign=True, crl_sign=True)
        builder = (
            self._certificate_builder(self._name, self._key)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(usage, critical=True)
        )
        self._certificate = builder.sign(self._key, hashes.SHA256())
        self.certificate: bytes = self._certificate.public_bytes(serialization.Encoding.PEM)

    def issue_server_certificate(self, names: Sequence[str]) -> IssuedCertificate:
        """Issue a server certificate for these host names and IP addresses."""
        return self._issue(names[0], [self._x509.oid.ExtendedKeyUsageOID.SERVER_AUTH], names)

    def issue_cluster_certificate(self, names: Sequence[str]) -> IssuedCertificate:
        """Issue a certificate for a server in a broker cluster, which acts as both TLS server and client."""
        usage = self._x509.oid.ExtendedKeyUsageOID
        return self._issue(names[0], [usage.SERVER_AUTH, usage.CLIENT_AUTH], names)

    def issue_client_certificate(self, user: str) -> IssuedCertificate:
        """Issue a client certificate whose common name is the user name."""
        return self._issue(user, [self._x509.oid.ExtendedKeyUsageOID.CLIENT_AUTH])

    def _issue(
        self, name: str, purposes: list[x509.ObjectIdentifier], hosts: Sequence[str] = ()
    ) -> IssuedCertificate:
        x509, encoding = self._x509, self._serialization.Encoding.PEM
        key = self._ec.generate_private_key(self._ec.SECP256R1())
        authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        builder = (
            self._certificate_builder(self._subject_name(name), key)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(self._key_usage(digital_signature=True), critical=True)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
            .add_extension(authority, critical=False)
        )
        if hosts:
            alternatives = x509.SubjectAlternativeName([self._alternative_name(host) for host in hosts])
            builder = builder.add_extension(alternatives, critical=False)
        return IssuedCertificate(
            builder.sign(self._key, self._hashes.SHA256()).public_bytes(encoding),
            key.private_bytes(
                encoding,
                self._serialization.PrivateFormat.PKCS8,
                self._serialization.NoEncryption(),
            ),
        )

    def _certificate_builder(self, name: x509.Name, key: EllipticCurvePrivateKey) -> x509.CertificateBuilder:
        extension = self._x509.SubjectKeyIdentifier.from_public_key(key.public_key())
        builder: x509.CertificateBuilder = self._x509.CertificateBuilder()
        return (
            builder.subject_name(name)
            .issuer_name(self._name)
            .public_key(key.public_key())
            .serial_number(self._x509.random_serial_number())
            .not_valid_before(self._from)
            .not_valid_after(self._until)
            .add_extension(extension, critical=False)
        )

    def _subject_name(self, name: str) -> x509.Name:
        # A common name is limited to 64 characters. Truncation is safe: TLS verifies the alternative names.
        common_name = self._x509.NameAttribute(self._x509.NameOID.COMMON_NAME, name[:64])
        subject: x509.Name = self._x509.Name([common_name])
        return subject

    def _alternative_name(self, name: str) -> x509.GeneralName:
        try:
            return self._x509.IPAddress(ipaddress.ip_address(name))
        except ValueError:
            return self._x509.DNSName(name)

    def _key_usage(self, **usages: bool) -> x509.KeyUsage:
        kinds = (
            *("digital_signature", "content_commitment", "key_encipherment", "data_encipherment"),
            *("key_agreement", "key_cert_sign", "crl_sign", "encipher_only", "decipher_only"),
        )
        return self._x509.KeyUsage(**{kind: usages.get(kind, False) for kind in kinds})
