/** Characters that XML 1.0 cannot represent. Clients fail to parse a response that contains one. */
export const NOT_IN_XML = /[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/;
