"""Contexts of TLS with a new self-signed certificate for the host "b"."""

import datetime
import ssl
import tempfile
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec


def create_contexts(padding=0, version=ssl.TLSVersion.TLSv1_3):
    """Return those of a server and a client. Both sign with ECDSA, whose signatures vary in length."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=b")
    now = datetime.datetime.now(datetime.UTC)
    day = datetime.timedelta(days=1)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("b")]), critical=False)
        .add_extension(x509.UnrecognizedExtension(x509.ObjectIdentifier("2.999"), bytes(padding)), False)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    contexts = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "b.pem")
        path.write_bytes(certificate.public_bytes(pem) + secret)
        for context in contexts:
            context.load_cert_chain(path)
            context.load_verify_locations(path)
            context.verify_mode = ssl.CERT_REQUIRED
            context.maximum_version = version
    return contexts
