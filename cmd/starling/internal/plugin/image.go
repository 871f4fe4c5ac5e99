package plugin

import (
	"context"
	"path"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// asSubmitted returns a pod as it was before an admission policy gave its sidecar's image another registry or a digest.
// Replacing such a pod would change nothing.
func (r *repairs) asSubmitted(ctx context.Context, pod *corev1.Pod) *corev1.PodTemplateSpec {
	submitted := &corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: *pod.Spec.DeepCopy()}
	sidecar := sidecarOf(&submitted.Spec)
	image := sidecarOf(&r.release.pod.Spec).Image
	if sidecar == nil || !canBeRewritten(image, sidecar.Image) || !r.release.hasDefinitionOf(submitted) {
		return submitted
	}
	// The checksum covers the image, but `kubectl set image` leaves it unchanged. So a template is better evidence.
	hadImage := pod.Annotations[definitionAnnotation] != ""
	if w, ok := workloadOf(pod); ok {
		if inTemplate := sidecarOf(&r.specOf(ctx, w).Template.Spec); inTemplate != nil {
			hadImage = inTemplate.Image == image
		}
	}
	if hadImage {
		sidecar.Image = image
	}
	return submitted
}

// canBeRewritten reports whether to is another reference that can name the same version as from.
func canBeRewritten(from, to string) bool {
	fromTag, fromDigest := versionOf(from)
	toTag, toDigest := versionOf(to)
	switch {
	case from == to:
		return false
	case fromDigest != "":
		return toDigest == fromDigest
	case toTag != "":
		return toTag == fromTag
	default:
		return toDigest != ""
	}
}

func versionOf(image string) (tag, digest string) {
	name, digest, _ := strings.Cut(path.Base(image), "@")
	_, tag, _ = strings.Cut(name, ":")
	return tag, digest
}
