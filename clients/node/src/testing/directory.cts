/** The directory of this file, or "." in a bundle. The file is CommonJS in both builds, which cannot share import.meta. */
export = typeof __dirname === 'string' ? __dirname : '.';
